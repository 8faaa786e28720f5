//go:build long

package loss_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

const (
	// watchJournal has a line for each event that Watch yields in any process.
	watchJournal = "watch"
	// viewJournal has the revision and a digest of each view that a process has seen.
	viewJournal = "views"
)

// process identifies a process of a node.
type process struct {
	ID   string
	Life int
}

// memberEvent is a line of watchJournal.
type memberEvent struct {
	Watcher     process
	Kind        cluster.EventKind
	ID          string
	Incarnation uint64
}

// recordMemberEvents writes watchJournal until the node closes.
func recordMemberEvents(n *cluster.Node, s nodeSpec) {
	for e := range n.Watch(context.Background()) {
		event := memberEvent{process{s.ID, s.Life}, e.Kind, e.Member.ID, e.Member.Incarnation}
		s.record(watchJournal, string(mustMarshal(event)))
	}
}

// recordViews writes viewJournal until the node closes.
func recordViews(n *cluster.Node, s nodeSpec) {
	var view cluster.View
	hasChanged := func(v cluster.View) bool { return v.Revision != view.Revision }
	for n.Wait(context.Background(), hasChanged) == nil {
		view = n.View()
		digest := sha256.Sum256(mustMarshal([][]cluster.Member{view.Members, view.Offline}))
		s.record(viewJournal, view.Revision, fmt.Sprintf("%x", digest[:8]), s.ID)
	}
}

func mustMarshal(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return data
}

func (w *world) readMemberEvents() []memberEvent {
	lines := w.readJournal(watchJournal)
	events := make([]memberEvent, len(lines))
	for i, line := range lines {
		w.must(json.Unmarshal([]byte(line), &events[i]))
	}
	return events
}

// hasMemberEvent reports whether any process has seen an event of the kind about the node.
func (w *world) hasMemberEvent(kind cluster.EventKind, n *node) bool {
	return slices.ContainsFunc(w.readMemberEvents(), func(e memberEvent) bool { return e.Kind == kind && e.ID == n.id })
}

// checkMemberEvents checks the order of the events that each process has seen.
func (w *world) checkMemberEvents() {
	byWatcher := map[process][]memberEvent{}
	counts := map[cluster.EventKind]int{}
	for _, e := range w.readMemberEvents() {
		byWatcher[e.Watcher] = append(byWatcher[e.Watcher], e)
		counts[e.Kind]++
	}
	w.logf("membership events: %v", counts)
	if counts[cluster.Synced] == 0 {
		w.t.Error("no process has seen Synced")
	}

	for watcher, events := range byWatcher {
		if err := checkWatchOrder(events); err != nil {
			natstest.Violationf(w.t, "Watch in process %d of %s: %v", watcher.Life, watcher.ID, err)
		}
	}
}

// checkWatchOrder checks the events of one watcher. For each incarnation, Joined comes first and one of Left and Lost
// comes last. The incarnations of a node increase, and do not overlap.
func checkWatchOrder(events []memberEvent) error {
	current := map[string]uint64{} // 0 while the node is not a member
	newest := map[string]uint64{}
	isSynced := false
	for _, e := range events {
		switch e.Kind {
		case cluster.Synced:
			if isSynced {
				return errors.New("got Synced twice")
			}
			isSynced = true
		case cluster.Joined:
			if current[e.ID] != 0 {
				return fmt.Errorf("got Joined for %s/%d while incarnation %d is a member", e.ID, e.Incarnation, current[e.ID])
			}
			if e.Incarnation <= newest[e.ID] {
				return fmt.Errorf("got Joined for %s/%d after incarnation %d", e.ID, e.Incarnation, newest[e.ID])
			}
			current[e.ID] = e.Incarnation
			newest[e.ID] = e.Incarnation
		case cluster.Updated, cluster.Left, cluster.Lost:
			if current[e.ID] != e.Incarnation {
				return fmt.Errorf("got %v for %s/%d, which is not a member", e.Kind, e.ID, e.Incarnation)
			}
			if e.Kind != cluster.Updated {
				delete(current, e.ID)
			}
		case cluster.Evicted:
			if e.ID != e.Watcher.ID {
				return fmt.Errorf("got Evicted for %s, which is another node", e.ID)
			}
		default:
			return fmt.Errorf("got an event of the unknown kind %v", e.Kind)
		}
	}
	return nil
}

// checkViews checks that views with the same revision are equal.
func (w *world) checkViews() {
	digests := map[string]string{}
	for _, line := range w.readJournal(viewJournal) {
		fields := strings.Fields(line)
		revision, digest, id := fields[0], fields[1], fields[2]
		want, ok := digests[revision]
		if !ok {
			digests[revision] = digest
		} else if digest != want {
			natstest.Violationf(w.t, "revision %s of the view has the digest %s on %s, and %s elsewhere", revision, digest, id, want)
		}
	}
}

func TestCheckWatchOrder(t *testing.T) {
	event := func(kind cluster.EventKind, incarnation uint64) memberEvent {
		return memberEvent{process{"watcher", 1}, kind, "n0", incarnation}
	}
	synced := memberEvent{Kind: cluster.Synced}
	joined := event(cluster.Joined, 2)
	updated := event(cluster.Updated, 2)
	lost := event(cluster.Lost, 2)

	valid := []memberEvent{joined, synced, updated, lost, event(cluster.Joined, 3), event(cluster.Left, 3)}
	if err := checkWatchOrder(valid); err != nil {
		t.Errorf("checkWatchOrder(%v) = %v, want nil", valid, err)
	}
	for name, events := range map[string][]memberEvent{
		"Synced twice":             {synced, synced},
		"overlapping incarnations": {joined, event(cluster.Joined, 3)},
		"older incarnation":        {joined, lost, event(cluster.Joined, 1)},
		"Joined after Lost":        {joined, lost, joined},
		"Updated after Lost":       {joined, lost, updated},
		"Left after Lost":          {joined, lost, event(cluster.Left, 2)},
		"Lost without Joined":      {lost},
		"another node is Evicted":  {joined, event(cluster.Evicted, 2)},
	} {
		if checkWatchOrder(events) == nil {
			t.Errorf("%s: checkWatchOrder() = nil, want an error", name)
		}
	}
}
