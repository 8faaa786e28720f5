//go:build long

package loss_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// complaints is how many violations are printed.
const complaints = 20

// TestNothingIsLost lets the nodes send to every kind of target, and checks the outcome of each message.
func TestNothingIsLost(t *testing.T) {
	w := newWorld(t, "messages")
	w.startNodes()
	if *evict {
		w.evictNode()
		w.sent.Store(0) // The random faults get the full number of messages.
	}
	length := time.Duration(*messages / *rate) * time.Second
	w.injectFaults(20*length+formed, func() bool { return int(w.sent.Load()) >= *messages })
	for _, n := range w.nodes {
		n.Send("quiet")
	}
	w.awaitNodes("all sends have returned", func(n *node) bool { return n.quiet.Load() })

	observer := w.newClient("observer", 0, (*cluster.Node).Observe)
	var h *history
	var wrong []string
	w.settle(func() bool {
		h = w.read(observer)
		wrong = check(h)
		return len(wrong) == 0
	})
	w.logf("%s", h.summary())
	for i, complaint := range wrong {
		if i == complaints {
			t.Errorf("and %d more", len(wrong)-i)
			break
		}
		natstest.Violationf(t, "%s", complaint)
	}
	if len(h.sends) < *messages {
		t.Errorf("only %d messages were sent", len(h.sends))
	}
	w.checkMemberEvents()
	w.checkViews()
}

// read returns what the processes have written down, and the dead letters.
func (w *world) read(observer *cluster.Node) *history {
	h := newHistory(zones)
	for _, n := range w.nodes {
		h.there[n.id] = n.firstJoin.Load()
	}
	files, err := filepath.Glob(filepath.Join(w.dir, "messages-*"))
	w.must(err)
	for _, file := range files {
		w.must(h.read(file))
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

// summary says what the run was like.
func (h *history) summary() string {
	outcomes, runs, twice, dead := map[outcome]int{}, 0, 0, 0
	for id := range h.sends {
		outcomes[h.outcomeOf(id)]++
		for _, n := range h.handled[id] {
			runs += n
			twice += n - 1
		}
		for _, n := range h.dead[id] {
			dead += n
		}
	}
	reasons := map[string]int{}
	for _, r := range h.results {
		if r.Outcome != stored {
			reasons[cut(r.Reason)]++
		}
	}
	text := fmt.Sprintf("%d sent: %v; handled %d times, %d of them repeats; %d dead letters", len(h.sends), outcomes, runs, twice, dead)
	lines := make([]string, 0, len(reasons))
	for reason, n := range reasons {
		lines = append(lines, fmt.Sprintf("\n\t%d x %s", n, reason))
	}
	slices.SortFunc(lines, cmp.Compare[string])
	return text + strings.Join(lines, "")
}

// cut is the part of a reason that many share.
func cut(reason string) string {
	return reason[:min(len(reason), 90)]
}
