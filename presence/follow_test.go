package presence

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

// lab has the faults of the network that package clustertest lacks.
type lab struct {
	*testbed.Server
	t     *testing.T
	links map[string]*testbed.Link
}

func runLab(t *testing.T, f func(*testing.T, *lab)) {
	natstest.Bubble(t, func(t *testing.T) {
		server, err := testbed.Start(t.Context(), testbed.Config{})
		must(t, err)
		t.Cleanup(server.Close)
		f(t, &lab{server, t, map[string]*testbed.Link{}})
	})
}

func (l *lab) newNode(id string) *cluster.Node {
	l.links[id] = l.NewLink(id)
	nc, err := cluster.Dial(l.t.Context(), "", nats.InProcessServer(l.links[id]))
	must(l.t, err)
	l.t.Cleanup(nc.Close)

	n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: id, MaxBytes: 8 << 20, Log: slog.New(slog.DiscardHandler)})
	must(l.t, err)
	l.t.Cleanup(func() { _ = n.Close() })
	return n
}

func (l *lab) prepare(id string) *Directory[string] { return New[string](l.newNode(id), "users") }

func (l *lab) join(id string) *Directory[string] {
	d := l.prepare(id)
	must(l.t, d.node.Join(l.t.Context()))
	must(l.t, d.Wait(l.t.Context()))
	return d
}

// count counts the publishes from now on that have one text in their subject and another in their payload.
func (l *lab) count(link *testbed.Link, subject, payload string) *atomic.Int64 {
	var count atomic.Int64
	l.SetTrap(testbed.Trap{Link: link, Effect: testbed.Stall, Match: func(p testbed.Publish) bool {
		if strings.Contains(p.Subject, subject) && bytes.Contains(p.Payload, []byte(payload)) {
			count.Add(1)
		}
		return false
	}})
	return &count
}

func TestEntriesAreMarkedVanishAndReturn(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		a := l.join("a")
		b := l.join("b")
		add(t, a, "ann", "old")
		pass(5 * time.Second)

		expectEvent := watch(t, a, "")
		expectEvent(cluster.Joined, "ann@a")
		expectEvent(cluster.Synced, "@")
		add(t, b, "ann", "new")
		expectEvent(cluster.Joined, "ann@b")

		l.links["b"].Silence()
		expectEvent(cluster.Updated, "ann@b?")
		expect(t, a.Lookup("ann"), "ann@a ann@b?")

		late := l.join("late")
		if m, _ := late.node.View().Member("b"); m.State != cluster.Online {
			t.Errorf("Wait has returned when b was %v, want it to give up before the verdict", m.State)
		}
		expectEvent(cluster.Left, "ann@b?")

		l.links["b"].Heal()
		expectEvent(cluster.Joined, "ann@b")
		expect(t, a.Lookup("ann"), "ann@b ann@a")
	})
}

func TestObserverAndDrainingNodeTakePart(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		a := l.join("a")
		draining := l.prepare("draining")
		add(t, draining, "ann", "")
		draining.node.HandleRaw("work", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			pass(10 * time.Second)
			return cluster.Raw{}, nil
		})
		must(t, draining.node.Join(t.Context()))
		must(t, draining.node.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "work", Data: []byte("{}")}))
		pass(time.Second)

		left := make(chan error)
		go func() { left <- draining.node.Leave(t.Context()) }()
		pass(3 * time.Second)

		observer := l.prepare("observer")
		must(t, observer.node.Observe(t.Context()))
		must(t, observer.Wait(t.Context()))
		add(t, a, "bob", "")
		add(t, draining, "eve", "")
		pass(time.Millisecond)

		for _, d := range []*Directory[string]{a, draining, observer} {
			expect(t, d.List(""), "ann@draining? bob@a eve@draining?")
		}
		must(t, <-left)
	})
}

func TestIdleDirectoryCostsTwoMessagesAMinute(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		consumers := l.count(nil, "CONSUMER.CREATE", "")
		must(t, l.newNode("plain").Join(t.Context()))
		d := l.join("a")
		add(t, d, "ann", "")
		must(t, l.prepare("observer").node.Observe(t.Context()))
		pass(40 * time.Second)

		messages := l.count(nil, ".presence.", "")
		pass(time.Minute)
		if messages.Load() != 2 || consumers.Load() != 0 || len(d.node.Stats()) != 0 {
			t.Errorf("got %d messages, %d consumers and the kinds %v, want 2 messages only", messages.Load(), consumers.Load(), d.node.Stats())
		}
	})
}

func TestReconnectCausesNoStorm(t *testing.T) {
	natstest.Slow(t)
	runLab(t, func(t *testing.T, l *lab) {
		const nodes, changed = 100, 12
		var all []*Directory[string]
		for i := range nodes {
			all = append(all, l.join(fmt.Sprint("n", i)))
			add(t, all[i], "before", "")
		}
		pass(time.Second)

		for _, link := range l.links {
			link.Cut()
		}
		pass(500 * time.Millisecond)
		for _, d := range all[nodes-changed:] {
			add(t, d, "during", "")
		}
		pass(time.Millisecond)

		snapshots := l.count(l.links["n0"], ".presence.node.", "until")
		l.links["n0"].SetLatency(func() time.Duration { return 50 * time.Millisecond })
		for _, link := range l.links {
			link.Heal()
		}
		for range 300 {
			pass(10 * time.Millisecond)
			if got := int(snapshots.Load()) - len(all[0].Lookup("during")); got > maxFetches {
				t.Fatalf("%d snapshots are under way, want at most %d", got, maxFetches)
			}
		}

		if got := snapshots.Load(); got != changed {
			t.Errorf("a node has fetched %d snapshots, want one for each of the %d nodes that have changed", got, changed)
		}
		for _, d := range all {
			if got := len(d.List("")); got != nodes+changed {
				t.Fatalf("%s has %d entries, want %d", d.node.ID(), got, nodes+changed)
			}
		}
	})
}

func TestReconnectRepairsWithoutABeacon(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		a := l.join("a")
		observer := l.prepare("observer")
		must(t, observer.node.Observe(t.Context()))
		must(t, observer.Wait(t.Context()))

		l.links["observer"].Cut()
		for range 40 { // These take several pages.
			add(t, a, strings.Repeat("\x01", maxKeyBytes), strings.Repeat("v", maxValueBytes-2))
		}
		pass(16 * time.Second)
		l.links["observer"].Heal()
		pass(3 * time.Second)

		if got := len(observer.List("")); got != 40 {
			t.Errorf("got %d entries, want 40", got)
		}
	})
}

func TestGarbageIsIgnored(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		a := l.join("a")
		b := l.join("b")
		add(t, a, "ann", "")

		head := fmt.Sprintf(`{"node":"a","incarnation":%d,`, a.ownIncarnation())
		for _, garbage := range []string{
			"", "\xff", "null", "[]", "{}", `{"after":18446744073709551615,"until":1}`,
			head + `"after":1,"changes":[{"id":77,"key":"eve"}]}`,
			head + `"after":999,"changes":[{"id":1000,"key":"eve","stamp":9223372036854775807}]}`,
		} {
			must(t, l.Conn().Publish(a.names.PresenceChanges("users"), []byte(garbage)))
			must(t, l.Conn().PublishRequest(a.names.PresenceSnapshot("a", "users"), "nobody", []byte(garbage)))
		}
		pass(time.Second)

		add(t, a, "bob", "")
		add(t, b, "ann", "")
		pass(time.Millisecond)
		expect(t, b.List(""), "ann@b ann@a bob@a")
	})
}

func TestWaitSaysWhyItFails(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		l.join("a")
		l.links["a"].Hold(2 * time.Second)
		b := l.prepare("b")
		must(t, b.node.Join(t.Context()))

		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if err := b.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "entries of a") {
			t.Errorf("Wait() = %v, want a timeout that names a", err)
		}

		must(t, b.node.Close())
		if err := b.Wait(t.Context()); !errors.Is(err, cluster.ErrClosed) {
			t.Errorf("Wait() = %v, want ErrClosed", err)
		}
		pass(2 * time.Second)
	})
}

func TestDirectorySurvivesAFailedJoin(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		b := l.join("b")
		first := l.join("a")
		second := l.prepare("a")
		add(t, first, "old", "")
		add(t, second, "new", "")
		if err := second.node.Join(t.Context()); !errors.Is(err, cluster.ErrNodeTaken) {
			t.Fatalf("Join() = %v, want ErrNodeTaken", err)
		}

		if got := second.ownIncarnation(); got != 0 {
			t.Errorf("the refused process speaks for incarnation %d, want none", got)
		}

		must(t, first.node.Close())
		must(t, second.node.Join(t.Context()))
		pass(time.Second)
		expect(t, b.List(""), "new@a")
	})
}
