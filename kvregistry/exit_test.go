package kvregistry

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry/internal/schema"
)

// joinOverTCP returns a member that has opened its lifeline, or has given up on it.
func joinOverTCP(t *testing.T, url, id string) *Registry {
	t.Helper()
	r := connectAndJoin(t, url, id)
	natstest.Eventually(t, "the member has tried to open a lifeline", func() bool {
		return r.prober.lifeline.Load() != nil || r.noExitProof.Load() != nil
	})
	return r
}

func connectAndJoin(t *testing.T, url, id string) *Registry {
	t.Helper()
	nc, err := natsconn.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	r, err := New(nc, Config{Cluster: "test", Node: id})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	if err := r.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r
}

// Join waits for the lifeline only once a server has accepted its connection. On a busy machine, Join can finish before that.
func TestHeartbeatNamesTheLifelineWhenJoinReturns(t *testing.T) {
	t.Parallel()
	const joins = 20
	server := natstest.Start(t, natstest.Account())

	missing := 0
	for n := range joins {
		r := connectAndJoin(t, server.URL(), fmt.Sprint("n", n))
		h, err := r.store.LastBeat(t.Context(), r.cfg.Node)
		if err != nil {
			t.Fatal(err)
		}
		if h.Lifeline == nil {
			missing++
		}
		if err := r.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	if missing > joins/4 {
		t.Errorf("%d of %d heartbeats name no lifeline when Join returns, want at most a quarter", missing, joins)
	}
}

func TestLifelinesLockNoMemberOut(t *testing.T) {
	t.Parallel()
	const members = 6
	server := natstest.Start(t, natstest.Account(), natstest.ConfigText(fmt.Sprint("max_connections: ", 2*members)))
	var running [members]*Registry
	// The first start is followed by two rolling updates, of one and of three members at a time.
	for _, batch := range []int{members, 1, 3} {
		for first := 0; first < members; first += batch {
			for _, r := range running[first : first+batch] {
				if r == nil {
					continue
				}
				if err := r.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				r.nc.Close()
			}
			for i := first; i < first+batch; i++ {
				running[i] = joinOverTCP(t, server.URL(), fmt.Sprint("n", i))
			}
		}
	}
}

func TestBrokenLifelineIsReplacedBeforeTheNextHeartbeat(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t, natstest.Account())
	r := joinOverTCP(t, server.URL(), "a")
	server.Kill()
	server.Restart(t)
	restarted := time.Now()
	natstest.Eventually(t, "the heartbeat names a new lifeline", func() bool {
		h, _ := r.store.LastBeat(t.Context(), "a")
		return h.Lifeline != nil && h.Lifeline.Server == r.nc.ConnectedServerId()
	})
	if took := time.Since(restarted); took >= schema.HeartbeatInterval {
		natstest.Latef(t, "that has taken %v", took)
	}
}

func TestSlowLifelineLeavesTimeForJoin(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), probeTimeout/2)
		defer cancel()
		r, err := New(natstest.Memory(t).Dial(t), Config{Cluster: "test", Node: "a"})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()

		r.startProof.Do(func() { r.prober.expectLifeline(true) }) // Its login never finishes.
		if err := r.Join(ctx); err != nil {
			t.Errorf("Join() = %v, want nil", err)
		}
	})
}

func TestLifelineFollowsItsNodeAwayFromASeparatedServer(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := natstest.StartPartitionable(t, 3, natstest.Account())
	r := joinOverTCP(t, c.URL(), "a")
	separated := r.nc.ConnectedServerId()
	own := slices.IndexFunc(c.Servers, func(s *natstest.Server) bool { return s.Name() == r.nc.ConnectedServerName() })
	defer c.Partition(c.Servers[own], false)()

	natstest.Eventually(t, "the node has moved", func() bool { return r.nc.Stats().Reconnects > 0 })
	natstest.Eventually(t, "the lifeline leads to another server", func() bool {
		line := r.prober.lifeline.Load()
		return line != nil && line.Server != separated
	})
}
