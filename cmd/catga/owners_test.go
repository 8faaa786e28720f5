package main

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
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

func TestOwnersNamesTheHolderOfAnAssignedTask(t *testing.T) {
	s := newShop(t)
	var all []*cluster.Tasks
	var view cluster.View
	started := make(chan string, 10)
	for _, id := range []string{"a", "b"} {
		n, err := cluster.New(s.srv.Conn(), cluster.Config{Cluster: "shop", Node: id})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		tasks := cluster.Spread(n, "scrape", func(ctx context.Context, _ string, _ cluster.Term) error {
			started <- id
			<-ctx.Done()
			return nil
		})
		if err := errors.Join(tasks.Assign(nil), n.Join(t.Context())); err != nil {
			t.Fatal(err)
		}
		all = append(all, tasks)
		view = n.View()
	}

	second := slices.Collect(view.Owners("scrape", "db:9100"))[1].ID
	for _, tasks := range all {
		if err := tasks.Assign(map[string]string{"db:9100": second}); err != nil {
			t.Fatal(err)
		}
	}
	natstest.Eventually(t, "the task runs where the hash would not put it", func() bool { return len(started) > 0 && <-started == second })
	s.want(t, 0, `^`+second+` owns the key db:9100`, "owners", "--spread", "scrape", "--key", "db:9100")
	s.want(t, 2, `no node runs the key "other"`, "owners", "--spread", "scrape", "--key", "other")
}
