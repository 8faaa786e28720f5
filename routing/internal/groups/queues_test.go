package groups

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// subscribedEvent is one event for one subscription.
type subscribedEvent struct {
	kind, key string
	seq       uint64
}

// model runs a group with two overlapping subscriptions, and knows which deliveries are done.
type model struct {
	*testing.T
	random  *rand.Rand
	all     []subscribedEvent // in the order in which a key must run them
	done    map[subscribedEvent]bool
	q       *queues
	running []*key
	runs    []groupstate.Run
}

// takeOver starts over from positions, as a new dispatcher does.
func (m *model) takeOver(positions map[string]*groupstate.Position) {
	m.q, m.running = &queues{keys: map[keyID]*key{}}, nil
	subs := map[string]*subscription{}
	for _, kind := range slices.Sorted(maps.Keys(positions)) {
		p := positions[kind]
		subs[kind] = &subscription{kind: kind, start: p, horizon: p.At, newest: p.Newest}
		m.q.subs = append(m.q.subs, subs[kind])
	}
	for _, d := range m.all {
		m.q.add(subs[d.kind], &read.Message{Seq: d.seq, Time: time.Unix(0, int64(d.seq))}, d.key)
	}
}

// step starts, finishes or fails a random event.
func (m *model) step() {
	s := m.q.subs[m.random.IntN(len(m.q.subs))]
	if _, ok := s.nextSeq(); ok && m.random.IntN(2) == 0 {
		m.running = append(m.running, m.q.startNext(s))
		return
	}
	if len(m.running) == 0 {
		m.q.releaseDue(time.Now())
		return
	}
	i := m.random.IntN(len(m.running))
	k := m.running[i]
	m.running = slices.Delete(m.running, i, i+1)
	defer m.q.schedule(k)
	l := k.head()
	if m.random.IntN(5) == 0 {
		l.RetryAt = 1
		return
	}
	d := subscribedEvent{kind: l.sub.kind, seq: l.entries[0].seq}
	if k.owner == nil {
		d.key = k.name
	}
	next := slices.IndexFunc(m.all, func(o subscribedEvent) bool { return o.key == d.key && !m.done[o] })
	if m.done[d] || d.key != "" && m.all[next] != d {
		m.Fatalf("%+v ran again or out of order", d)
	}
	m.done[d] = true
	m.runs = append(m.runs, groupstate.Run{Kind: d.kind, Position: l.sub.start.ID, Seq: d.seq, Time: int64(d.seq), Key: d.key, Done: true})
	m.q.removeEntries(k, l, 0, 1)
}

// compare checks that positions never count an unfinished event as done and, if exact is set, the reverse.
func (m *model) compare(positions map[string]*groupstate.Position, exact bool) {
	m.Helper()
	for _, d := range m.all {
		done := d.seq < positions[d.kind].MarkOf(groupstate.MarkName(d.key, d.seq)).From
		if done && !m.done[d] || exact && done != m.done[d] {
			m.Fatalf("%+v counts as done: %v; position: %+v", d, done, positions[d.kind])
		}
	}
}

func TestCheckpointsAndReportsDescribeTheProgress(t *testing.T) {
	const last = 60
	for seed := range uint64(100) {
		m := &model{T: t, random: rand.New(rand.NewPCG(seed, 0)), done: map[subscribedEvent]bool{}}
		for seq := uint64(1); seq <= last; seq++ {
			key := []string{"", "x", "y", "z"}[m.random.IntN(4)]
			for _, kind := range [][]string{{"a"}, {"b"}, {"a", "b"}, nil}[m.random.IntN(4)] {
				m.all = append(m.all, subscribedEvent{kind, key, seq})
			}
		}
		m.takeOver(map[string]*groupstate.Position{"a": {ID: "a"}, "b": {ID: "b"}})
		for round := 0; len(m.done) < len(m.all); round++ {
			if round > 1000 {
				t.Fatalf("seed %d: the group is stuck", seed)
			}
			for range m.random.IntN(20) {
				m.step()
			}
			m.compare(m.q.snapshot(last, 3), false)
			c := &groupstate.Checkpoint{Positions: m.q.snapshot(last, maxMarks)}
			m.compare(c.Positions, true)
			for range m.random.IntN(20) {
				m.step()
			}
			applyRuns(c, m.runs)
			m.compare(c.Positions, true)
			m.takeOver(c.Positions)
		}
	}
}
