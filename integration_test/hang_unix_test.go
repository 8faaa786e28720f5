//go:build unix

package integration_test

import (
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// TestProcessThatHangsIsLostAndComesBack: two seconds of silence are no death,
// more are. The process then comes back as a new incarnation.
func TestProcessThatHangsIsLostAndComesBack(t *testing.T) {
	w := newWorld(t)
	watcher := w.join(t, "watcher", nil)
	p := w.spawn(t, "hangs", "test.echo", "test.note")
	sees(t, watcher, "the process", online("hangs"))
	first, _ := watcher.View().Member("hangs")
	events := watch(t, watcher)

	p.hang()
	select {
	case ev := <-events:
		t.Errorf("while the process paused: %v %+v", ev.Kind, ev.Member)
	case <-time.After(2 * time.Second):
	}
	p.Resume()
	if _, err := cluster.Call(bounded(t), watcher, cluster.To("hangs"), echo{}); err != nil {
		t.Error(err)
	}
	p.next(t)

	begin := time.Now()
	p.hang()
	ev := ending(t, events, "hangs")
	took := time.Since(begin)
	t.Logf("lost after %v", took.Round(time.Millisecond))
	if ev.Kind != cluster.Lost || ev.Member.Reason != cluster.ReasonHung {
		t.Errorf("after %v: %v %+v", took, ev.Kind, ev.Member)
	}
	if took > 2*soon {
		natstest.Latef(t, "the node was lost after %v, want at most %v", took, 2*soon)
	}
	if err := watcher.Send(bounded(t), cluster.To("hangs"), note{"waits"}); err != nil {
		t.Error(err)
	}
	p.Resume()
	sees(t, watcher, "its next incarnation", func(v cluster.View) bool {
		m, _ := v.Member("hangs")
		return m.State == cluster.Online && m.Incarnation > first.Incarnation
	})
	if line := p.next(t); line.Text != "waits" {
		t.Errorf("%+v", line)
	}
	if got, err := cluster.Call(bounded(t), watcher, cluster.To("hangs"), echo{}); err != nil || got.Node != "hangs" {
		t.Errorf("%+v, %v", got, err)
	}
}
