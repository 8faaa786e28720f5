package keys

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/routing/stats"
)

// laneModel plays a random history of one kind's lanes against the parts of the dispatcher that do no I/O.
type laneModel struct {
	*rand.Rand
	t   *testing.T
	now time.Time
	d   *dispatcher

	last       uint64            // sequence in the stream
	stream     map[uint64]string // the lanes of the stored messages
	unfinished map[uint64]bool
	segments   map[uint64][]byte
	saved      []byte // the checkpoint
	running    []*message
}

func (w *laneModel) store(n int) {
	for range n {
		w.last++
		lane := fmt.Sprint("lane-", w.IntN(1+w.IntN(40)))
		w.stream[w.last], w.unfinished[w.last] = lane, true
		w.read(w.last)
	}
}

func (w *laneModel) read(seq uint64) {
	w.d.cursor = seq
	w.d.lanes.index.unindexed++
	w.d.addToLane([]byte(w.stream[seq]), waitingMessage{seq: seq}, w.now)
}

// work starts and finishes about n messages. lane-0 has an exhausted rate, and some messages keep running.
func (w *laneModel) work(n int) {
	s := w.d.lanes
	for _, l := range s.unresolved {
		if l.name == "lane-0" {
			s.setLimit(l, stats.LaneLimit{Rate: 1, Per: time.Hour}, w.now)
		} else {
			s.setLimit(l, stats.LaneLimit{Weight: 1 + w.IntN(9)}, w.now)
		}
	}
	s.unresolved = nil
	for range n {
		if m, _ := s.startNext(w.now, capacity{free: 1}); m != nil {
			w.running = append(w.running, m)
		}
		if i := w.IntN(8); i < len(w.running) {
			m := w.running[i]
			w.running = slices.Delete(w.running, i, i+1)
			w.d.queues.finish(m)
			s.index.recordFinished(m.seq)
			s.release(m, false, w.now)
			delete(w.unfinished, m.seq)
		}
	}
}

// writeIndex stores the due segments. A write may be lost with its node, and the deletes after it may not happen.
func (w *laneModel) writeIndex() {
	x := &w.d.lanes.index
	for s, data := x.planSegment(w.d.lanes.laneQueues, w.d.cursor, maxCheckpointBytes); s != nil; s, data = x.planSegment(w.d.lanes.laneQueues, w.d.cursor, maxCheckpointBytes) {
		w.last++
		s.seq, w.segments[w.last] = w.last, data
		for _, seq := range x.obsolete {
			if w.IntN(10) > 0 {
				delete(w.segments, seq)
			}
		}
		x.obsolete = nil
	}
	if most := 2*len(w.d.listAll())/(maxSegmentSize/2) + 2; len(x.segments) > most {
		w.t.Fatalf("the index has %d segments, want at most %d", len(x.segments), most)
	}
}

// listAll returns the sequences that the dispatcher considers unfinished.
func (d *dispatcher) listAll() map[uint64]bool {
	all := map[uint64]bool{}
	for _, m := range d.queues.keys {
		all[m.seq] = true
	}
	for _, l := range d.lanes.lanes {
		for _, m := range l.waiting {
			all[m.seq] = true
		}
	}
	return all
}

// takeOver replaces the dispatcher, and returns how many messages it has read from the stream.
func (w *laneModel) takeOver() (read int) {
	w.d, w.running = &dispatcher{previous: decodeJSON[checkpoint](w.saved)}, nil
	d := w.d
	d.initPositions()
	d.queues.resumeFrom(d.previous, w.now)
	d.lanes = &laneDispatch{laneQueues: newLaneQueues("k", flow.Rate{}, &d.queues), progress: d.previous.progress()}
	d.lanes.resumeFrom(d.previous.Lanes, w.now)
	var stored []storedSegment
	for _, seq := range slices.Sorted(maps.Keys(w.segments)) {
		s, ok := decodeSegment(seq, w.segments[seq])
		if !ok {
			w.t.Fatalf("segment %d is malformed", seq)
		}
		stored = append(stored, s)
	}
	d.cursor = d.lanes.index.restore(stored, d.lanes.progress.Floor()-1, func(m waitingMessage, lane []byte) bool {
		return d.addToLane(lane, m, w.now)
	})
	for seq := d.cursor + 1; seq <= w.last; seq++ {
		if w.stream[seq] != "" {
			w.read(seq)
			read++
		}
	}
	return read
}

func TestLanesSurviveRandomTakeovers(t *testing.T) {
	natstest.Heavy(t)
	for seed := range uint64(6) {
		w := &laneModel{
			Rand: rand.New(rand.NewPCG(seed, 0)), t: t, now: time.Now(),
			stream: map[uint64]string{}, unfinished: map[uint64]bool{}, segments: map[uint64][]byte{},
		}
		w.takeOver()
		for step := range 25 {
			w.store(w.IntN(2000))
			w.work(w.IntN(2000))
			w.writeIndex()
			// An exact takeover follows a complete checkpoint and has a complete index. Other ones may repeat messages.
			exact, limit := w.IntN(2) == 0, maxListed
			if !exact {
				limit = w.IntN(50)
			}
			if exact || w.IntN(2) == 0 {
				w.saved = encodeJSON(w.d.lanes.snapshot(w.now, limit))
			}
			if seqs := slices.Sorted(maps.Keys(w.segments)); !exact && len(seqs) > 0 && w.IntN(3) == 0 {
				delete(w.segments, seqs[w.IntN(len(seqs))])
			}
			before := w.d.listAll()
			read, after := w.takeOver(), w.d.listAll()
			for seq := range w.unfinished {
				if !after[seq] {
					natstest.Violationf(t, "seed %d, step %d: message %d of %s is lost", seed, step, seq, w.stream[seq])
					return
				}
			}
			// It may have fewer: an old segment can reveal that a message which the predecessor would repeat is finished.
			repeats := slices.ContainsFunc(slices.Collect(maps.Keys(after)), func(seq uint64) bool { return !before[seq] })
			if exact && (repeats || read >= maxSegmentSize) {
				t.Fatalf("seed %d, step %d: the successor has %d messages instead of %d, and has read %d from the stream",
					seed, step, len(after), len(before), read)
			}
		}
	}
}

func TestHeavyLaneOvertakesManyLightOnes(t *testing.T) {
	q, now, seq := newLaneQueues("k", flow.Rate{}, &keyQueues{}), time.Now(), uint64(0)
	add := func(name string, weight, messages int) {
		l := q.forName([]byte(name))
		q.setLimit(l, stats.LaneLimit{Weight: weight}, now)
		for range messages {
			seq++
			q.add(l, waitingMessage{seq: seq}, now)
		}
	}
	runNext := func() string {
		m, _ := q.startNext(now, capacity{free: 1})
		q.queues.finish(m)
		q.release(m, false, now)
		return m.lane.name
	}
	for i := range 1000 {
		add(fmt.Sprint("import-", i), 1, 5)
	}
	for range 10 {
		for range 333 {
			runNext()
		}
		add("click", 1000, 1)
		if first := runNext(); first != "click" && runNext() != "click" {
			t.Fatal("a lane with as much weight as all others together waits for more than one of them")
		}
	}
}

func TestCheckpointOfManyLanesFitsIntoAMessage(t *testing.T) {
	natstest.Heavy(t)
	q, now := newLaneQueues("k", flow.Rate{}, &keyQueues{horizon: 1 << 50}), time.Now()
	for i := range uint64(40_000) {
		l := q.forName(fmt.Append(nil, i))
		l.bucket.FullAt = now.Add(24 * time.Hour)
		q.add(l, waitingMessage{seq: 1<<40 + i<<20}, now)
		if i < maxOpen {
			q.open(&message{seq: 1<<39 + i<<20, lane: l, failures: 100, retryAt: now.Add(time.Hour)})
		}
	}
	q.queues.now = now
	p := fitSnapshot(maxCheckpointBytes, func(limit int) checkpoint { return q.snapshot(now, limit) })
	if size := len(encodeJSON(p)); size > maxCheckpointBytes || !p.Lanes.Truncated {
		t.Errorf("the checkpoint has %d bytes, and Truncated is %v", size, p.Lanes.Truncated)
	}
	for _, maxBytes := range []int{8 << 10, 62 << 10, 256 << 10} {
		small := fitSnapshot(maxBytes, func(limit int) checkpoint { return q.snapshot(now, limit) })
		if size := len(encodeJSON(small)); size > maxBytes || size < maxBytes/4 || len(small.Lanes.Buckets) == 0 {
			t.Errorf("with a limit of %d, the checkpoint has %d bytes, %d of them buckets", maxBytes, size, len(small.Lanes.Buckets))
		}
	}
	successor := newLaneQueues("k", flow.Rate{}, &keyQueues{})
	successor.resumeFrom(p.Lanes, now)
	for name := range q.lanes {
		if successor.forName([]byte(name)).bucket.FullAt.Before(now.Add(23 * time.Hour)) {
			t.Fatalf("lane %s has regained its tokens", name)
		}
	}
}

func FuzzDecodeSegment(f *testing.F) {
	f.Add(encodeSegment(&segment{after: 5, through: 9}, []sequenced[indexEntry]{{6, indexEntry{1e9, "a"}}, {9, indexEntry{}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		s, ok := decodeSegment(1<<60, data)
		last := s.after
		s.visit(func(w waitingMessage, _ []byte) {
			if ok && (w.seq <= last || w.seq > s.through) {
				t.Errorf("message %d follows %d in a segment through %d", w.seq, last, s.through)
			}
			last = w.seq
		})
	})
}
