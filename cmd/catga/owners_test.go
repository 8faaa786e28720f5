package main

import (
	"context"
	"errors"
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestOwnersShowsSpreads(t *testing.T) {
	s := newShop(t)
	n, err := cluster.New(s.srv.Conn(), cluster.Config{
		Cluster: "shop", Node: "scraper-1", Ready: func() error { return errors.New("loading") },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	started := make(chan struct{}, 10)
	tasks := cluster.Spread(n, "scrape", func(ctx context.Context, _ string, _ cluster.Term) error {
		started <- struct{}{}
		<-ctx.Done()
		return nil
	})
	if err := errors.Join(tasks.Set([]string{"db:9100"}), n.Join(t.Context())); err != nil {
		t.Fatal(err)
	}
	<-started
	s.want(t, 0, `SPREAD +RUNNING.*\nscrape +1 of 1 +scraper-1 \(1\)`, "owners")
	s.want(t, 0, `^scraper-1 owns the key db:9100 of scrape`, "owners", "--spread", "scrape", "--key", "db:9100")
	s.want(t, 0, `^orders-. dispatches the key db:9100`, "owners", "--key", "db:9100")
	s.want(t, 0, `scraper-1 +unready`, "nodes")
}
