package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestDoctorCountsTheRaftGroupsOfDepartedNodes(t *testing.T) {
	natstest.Slow(t)
	natstest.InOwnProcess(t, func() { testDoctorWithDepartedNodes(t) }) // The advice needs the short election timeout.
}

func testDoctorWithDepartedNodes(t *testing.T) {
	configs := configureServers(t, 3)
	for i := range configs {
		configs[i].SyncEvery = time.Minute
	}
	s := newClient(startEmbeddedServers(t, configs)[0])
	s.join(t, "orders", nil)
	for i := range 63 {
		id := fmt.Sprint("pod-", i)
		s.join(t, id, nil)
		if err := s.nodes[id].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	s.eventually(t, `Departed nodes hold 126 of \d+ Raft groups`, "status")
	s.eventually(t, `(?s)catga retire.*short for 64 nodes.*spare\s+CPU.*CATGA_ELECTION_TIMEOUT=4s.*Cluster size +1 node`, "doctor")
}

func TestStatusWarnsBeforeTheConsumerLimitOfTheAccount(t *testing.T) {
	server := natstest.Start(t, natstest.ConfigText(
		"accounts { A { jetstream: { max_consumers: 5 }, users: [{user: a, password: p}] } }\nno_auth_user: a"))
	for i := range 4 {
		n, err := cluster.New(natstest.Dial(t, server.URL(), nats.UserInfo("a", "p")), cluster.Config{Cluster: "shop", Node: fmt.Sprint("pod-", i)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error { return nil })
		if err := n.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	s := &shop{url: server.URL()}
	s.eventually(t, `(?s)has 4 of at most 5 consumers.*max_consumers`, "status")
}
