//go:build long

package loss_test

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

const (
	// formed bounds the time until all have joined, or are back.
	formed = 2 * time.Minute
	// settled bounds the time until every message is handled.
	settled = 3 * time.Minute
	// complaints is how many are printed.
	complaints = 20
)

// TestNothingIsLost sends messages while faults happen, waits until all are
// handled, and checks what became of each.
func TestNothingIsLost(t *testing.T) {
	w := newWorld(t)
	for _, n := range w.nodes {
		w.spawn(n)
	}
	w.wait("all have joined", formed, func() bool { return w.everybody(func(p *process) bool { return w.is(&p.joined) }) })
	w.logf("all have joined")

	random := rand.New(rand.NewPCG(natstest.Seed(), 1))
	next := time.Now()
	length := time.Duration(*messages / *rate) * time.Second
	w.wait("all is sent", 20*length+formed, func() bool {
		if time.Now().After(next) {
			w.fault(random)
			next = time.Now().Add(100*time.Millisecond + time.Duration(random.Int64N(int64(time.Second))))
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.sent >= *messages
	})
	w.logf("no more faults")
	w.wait("the servers are back", formed, func() bool { return !w.down })
	w.wait("all are back", formed, func() bool { return w.everybody(func(p *process) bool { return w.is(&p.joined) }) })
	for _, n := range w.nodes {
		w.tell(n.proc, "quiet")
	}
	w.wait("nobody sends any more", formed, func() bool { return w.everybody(func(p *process) bool { return w.is(&p.quiet) }) })
	w.logf("all is sent")

	observer := w.observe()
	var h *history
	var wrong []string
	end := time.Now().Add(settled)
	w.wait("a check of the history", settled+formed, func() bool {
		h = w.read(observer)
		wrong = check(h)
		return len(wrong) == 0 || time.Now().After(end)
	})
	w.logf("%s", w.summary(h))
	for i, complaint := range wrong {
		if i == complaints {
			t.Errorf("and %d more", len(wrong)-i)
			break
		}
		natstest.Violationf(t, "%s", complaint)
	}
	if len(wrong) > 0 && *logs != "" {
		w.save()
	}
	if len(h.sends) < *messages {
		t.Errorf("only %d messages were sent", len(h.sends))
	}
}

// observe returns a node that can read the dead letters.
func (w *world) observe() *cluster.Node {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), formed)
	defer cancel()
	nc, err := cluster.Dial(ctx, w.urls())
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(nc.Close)
	observer, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: "observer"})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = observer.Close() })
	if err := observer.Observe(ctx); err != nil {
		w.t.Fatal(err)
	}
	return observer
}

// read returns what the processes have written down, and the dead letters.
func (w *world) read(observer *cluster.Node) *history {
	h := newHistory(w.zones)
	h.there = w.there
	for _, file := range w.files {
		// A process that was killed before it began has none.
		if err := h.read(file); err != nil && !os.IsNotExist(err) {
			w.t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), formed)
	defer cancel()
	for letter, err := range observer.DeadLetters().List(ctx, job{}.Kind()) {
		if err != nil {
			w.t.Fatal(err)
		}
		var j job
		if err := json.Unmarshal(letter.Message.Data, &j); err != nil {
			w.t.Fatal(err)
		}
		count(h.dead, j.ID, letter.Node)
	}
	return h
}

// save copies the histories beside the logs, for who looks for the cause.
func (w *world) save() {
	for _, file := range w.files {
		data, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(*logs, filepath.Base(file)+".history"), data, 0o600)
		}
		if err != nil {
			w.t.Log(err)
		}
	}
}
