package main

import (
	"context"
	"sync"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

func TestLostQuorumIsNamed(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	configs := configureServers(t, 3)
	servers := startEmbeddedServers(t, configs)
	s := newClient(servers[0])
	s.join(t, "orders-1", nil)
	page := dashboard.Inspect(s.nodes["orders-1"])
	if _, err := page.State(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, _ = servers[1].Close(), servers[2].Close()

	const named = `^x NATS has lost its quorum\n  2 of 3 servers are down or cut off from m1: m2 and m3\.`
	s.eventually(t, named, "status")
	s.want(t, exitOffline, named+`(?s).*Start the missing servers again`, "doctor", "--cluster", "shop")
	s.want(t, exitOffline, `^catga: NATS has lost its quorum.* run: catga doctor`, "nodes")
	natstest.Eventually(t, "the dashboard names the cause", func() bool {
		state, err := page.State(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		state.Complete(0)
		return len(state.Findings) > 0 && state.Findings[0].Code == "quorum_lost"
	})

	// After a restart, the survivor may not know the names of the others, and Start waits for them.
	_, _ = s.nodes["orders-1"].Close(), servers[0].Close()
	ctx, cancel := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer cancel()
	starting.Go(func() {
		if srv, err := embedded.Start(ctx, configs[0]); err == nil {
			_ = srv.Close()
		}
	})
	s.eventually(t, `(?s)^x NATS has (no|lost its) quorum\n.* m1.*empty directory.*catga remove .*--user operator`, "doctor")
	status := document[struct {
		Totals   *dashboard.Totals
		Findings []dashboard.Finding
	}](t, s, exitOffline, "status")
	if status.Totals != nil || len(status.Findings) != 1 || status.Findings[0].Code != "quorum_lost" {
		t.Errorf("the status is %+v", status)
	}
}

func TestLostQuorumOfExternalServersIsNamed(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	servers := natstest.StartCluster(t, 3).Servers
	s := &shop{url: servers[0].URL()}
	n, err := cluster.New(natstest.Dial(t, s.url), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Close() }()
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	servers[1].Kill()
	servers[2].Kill()
	s.eventually(t, `2 of 3 servers are down .*: `+servers[1].Name()+` and `+servers[2].Name(), "status", "--cluster", "shop")
	s.eventually(t, `^x NATS has no quorum\n.*`+servers[0].Name(), "status")
}

func TestServerWithAQuorumIsPreferred(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	configs := configureServers(t, 3)
	for i := range configs {
		configs[i].Cluster.Secret = "the-secret-of-the-cluster"
	}
	servers := startEmbeddedServers(t, configs)
	s := newClient(servers[0])
	s.join(t, "orders-1", nil)
	insiderURL, outsiderURL := s.url, newClient(servers[2]).url
	outsider := configs[2]
	outsider.Cluster.Secret = "a-secret-that-was-rotated"
	_ = servers[2].Close()
	ctx, cancel := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer cancel()
	starting.Go(func() {
		srv, err := embedded.Start(ctx, outsider)
		if err == nil {
			_ = srv.Close()
		} else if ctx.Err() == nil {
			t.Error(err)
		}
	})
	s.url = outsiderURL
	s.eventually(t, `^x NATS has (no|lost its) quorum`, "status")
	s.url = insiderURL + "," + outsiderURL
	for range 6 { // The command connects to a random one.
		s.want(t, exitFound, `NATS server m3 is down`, "status")
	}
}

func TestDoctorLeadsFromThreeServersToFive(t *testing.T) {
	natstest.Slow(t)
	s := newClient(startEmbeddedServers(t, configureServers(t, 5))[0])
	s.join(t, "orders-1", nil)
	s.eventually(t, `(?s)hint: Servers\n  5 NATS servers up, of which 1 can fail.*catga replicate 5`, "doctor")
	t.Setenv("NATS_TOKEN", "for-clients")
	runSuggestions(t, s.want(t, 0, `They read it from NATS_TOKEN`, "doctor").out)
	s.eventually(t, `ok Servers +5 NATS servers up, of which 2 can fail`, "doctor")
}
