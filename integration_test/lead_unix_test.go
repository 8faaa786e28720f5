//go:build unix

package integration_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// The next node leads when the one before leaves, crashes or hangs. The old one stops first, unless its
// process stands still: then it learns it when it goes on.
func TestOneNodeLeads(t *testing.T) {
	w := newWorld(t)
	observer := w.join(t, "observer", nil)
	last := uint64(0)
	begin := func(p *process) {
		t.Helper()
		for {
			line := p.next(t)
			if line.Event == "ended" {
				t.Fatalf("%s has ended", p.id)
			}
			if line.Kind == leads && line.Event == "begun" {
				fence, err := strconv.ParseUint(line.Text, 10, 64)
				if err != nil || fence <= last {
					t.Errorf("fence %s after %d: %v", line.Text, last, err)
				}
				last = fence
				return
			}
		}
	}
	p := w.spawn(t, "n0", leads)
	begin(p)
	for i, what := range []string{"leaves", "crashes", "hangs", "is told by an operator"} {
		next := w.spawn(t, fmt.Sprint("n", i+1), leads)
		sees(t, observer, "both", online(p.id, next.id))
		h, err := observer.Holder(bounded(t), "test")
		if err != nil || h.Node != p.id || h.Fence != last {
			t.Errorf("the holder is %+v: %v", h, err)
		}
		start := time.Now()
		switch what {
		case "leaves":
			p.leave(t)
		case "crashes":
			p.Kill()
		case "hangs":
			p.hang()
		default:
			kv, err := w.jetstream(t).KeyValue(bounded(t), "catga-locks_"+w.cluster)
			if err == nil {
				err = kv.Delete(bounded(t), "test.0")
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		begin(next)
		t.Logf("it %s, and the next one leads after %v", what, time.Since(start))
		if what == "hangs" {
			p.Resume()
			if line := p.next(t); line.Event != "done" {
				t.Errorf("when it goes on, it says %+v", line)
			}
		}
		if what != "leaves" {
			p.Kill()
		}
		p = next
	}
}

// A process that leads is stopped, and another one takes over. When the first one goes on, a store that
// checks fences takes nothing more from it.
func TestFencesStopALeaderThatWasStopped(t *testing.T) {
	const names = 50
	w := newWorld(t)
	var mu sync.Mutex
	by := map[int]string{}    // who has the highest fence
	most := map[int]uint64{}  // the highest fence
	late, refused := 0, 0     // acts of the old leader that the store takes, and those that it refuses
	after := map[string]int{} // how many names each one leads
	store := w.join(t, "store", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[act]) error {
			mu.Lock()
			defer mu.Unlock()
			a := m.Body
			switch {
			case a.Fence < most[a.Name]:
				refused++
			case by[a.Name] != m.From:
				if m.From == "a" {
					late++
				}
				by[a.Name] = m.From
				after[m.From]++
			}
			most[a.Name] = max(most[a.Name], a.Fence)
			return nil
		})
	})
	count := func(node string, want int) func() bool {
		return func() bool { mu.Lock(); defer mu.Unlock(); return after[node] == want }
	}
	a := w.spawn(t, "a", acts)
	natstest.Eventually(t, "a leads", count("a", names))
	mu.Lock()
	late = 0
	mu.Unlock()
	w.spawn(t, "b", acts)
	a.hang()
	natstest.Eventually(t, "b leads", count("b", names))
	a.Resume()
	sees(t, store, "that a is back", online("a"))
	mu.Lock()
	defer mu.Unlock()
	t.Logf("the store refused %d acts", refused)
	if late > 0 {
		t.Errorf("the store took %d acts of the old leader", late)
	}
}
