package main

import (
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestRetire(t *testing.T) {
	s := newShop(t)
	s.want(t, 2, `--mail reroute or --mail dead-letter`, "retire", "orders-2")
	s.want(t, 2, `not offline: stop it first`, "retire", "orders-2", "--yes", "--mail", "reroute")
	s.want(t, 2, `no such member`, "retire", "orders-9", "--yes", "--mail", "reroute")
	s.conns["orders-2"].Close()
	if err := s.nodes["orders-1"].Send(t.Context(), cluster.To("orders-2"), job{}); err != nil {
		t.Fatal(err)
	}
	s.eventually(t, `catga retire orders-2 --mail reroute`, "doctor")
	s.want(t, 0, `^orders-2 is retired`, "retire", "orders-2", "--yes", "--mail", "dead-letter")
	s.eventually(t, `(?s)^! 1 new dead letter.*1 of 1 nodes up`, "status")
}
