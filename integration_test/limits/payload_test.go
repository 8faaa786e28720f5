//go:build long

package limits_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

const smallPayload = "max_payload: 16KB"

func TestLanesKeepTheirProgressWithASmallPayload(t *testing.T) {
	onOneAndThree(t, smallPayload, func(l *lab) {
		const tenants = 800
		handle := func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[task]) error {
				l.count(m.Body.Name)
				return nil
			}, cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Rate: 1, Per: time.Hour} }))
		}
		a := l.join("a", handle)
		for i := range 2 * tenants {
			tenant := name("tenant", i/2)
			l.must(a.Send(l.ctx(), cluster.Lane(tenant), task{Name: tenant}))
		}
		natstest.Eventually(l, "every lane has started one message", func() bool { return len(l.counts()) == tenants })
		l.must(a.Leave(l.ctx()))
		l.join("b", handle)
		time.Sleep(2 * time.Second) // Nothing may start within an hour.
		l.wantNoRepeats()
	})
}

// The report with which a worker tells a new dispatcher what it is running exceeds max_payload.
func TestGroupTakesOverManyRunningEvents(t *testing.T) {
	onOneAndThree(t, smallPayload, func(l *lab) {
		const running = 200
		end := make(chan struct{})
		release := sync.OnceFunc(func() { close(end) })
		defer release()
		subscribe := func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[paid]) error {
				if l.count(m.Body.Name); m.Body.Name != "last" {
					<-end
				}
				return nil
			}, cluster.Concurrency(running))
		}
		a := l.join("a", subscribe)
		for i := range running {
			l.must(a.Publish(l.ctx(), paid{name("event", i)}))
		}
		natstest.Eventually(l, "all events run", func() bool { return len(l.counts()) == running })
		b := l.join("b", subscribe)
		left := make(chan error, 1)
		go func() { left <- a.Leave(l.ctx()) }()
		natstest.Eventually(l, "a is leaving", func() bool { m, _ := b.View().Member("a"); return m.State != cluster.Online })
		time.Sleep(500 * time.Millisecond) // The dispatcher of a stops.
		l.must(b.Publish(l.ctx(), paid{"last"}))
		natstest.Eventually(l, "the successor dispatches", func() bool { return l.counts()["last"] == 1 })
		release()
		l.must(<-left)
		l.wantNoRepeats()
	})
}

// A direct get adds headers, and a leaf node closes its connection over a message that exceeds max_payload.
func TestValueThatCannotBeReadBehindALeafNodeIsRefused(t *testing.T) {
	t.Parallel()
	_, leaf := natstest.StartLeaf(t)
	l := &lab{T: t, url: leaf.URL()}
	n := l.join("a", func(*cluster.Node) {})
	s, err := state.Open[string](l.ctx(), n, "notes")
	l.must(err)
	for margin, want := range map[int]error{150: cluster.ErrTooLarge, 2048: nil} {
		text := strings.Repeat("x", int(n.Conn().MaxPayload())-margin)
		if _, err := s.Update(l.ctx(), "k", func(v *string) error { *v = text; return nil }); !errors.Is(err, want) {
			t.Errorf("%d bytes below max_payload: got %v, want %v", margin, err, want)
		}
	}
}
