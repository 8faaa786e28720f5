package keys

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

const modelKeys = 6

// model plays a random history of one partition against the I/O-free parts of the dispatcher. It stands in for the
// stream and the workers, and checks the guarantees at every step.
type model struct {
	*testing.T
	*rand.Rand
	seed uint64
	// lossy enables the events after which messages may repeat: crashes of workers, lost reports, checkpoints without
	// marks, and checkpoints that are too small for all keys.
	lossy bool

	stream     []*modelMessage
	checkpoint []byte
	unsaved    map[uint64]finishedRun // finished by workers and not known to be in the checkpoint
	d          *dispatcher
	calls      []*modelCall
	now        time.Time
	marked     int // checkpoints with marks
}

type modelMessage struct {
	seq           uint64
	key, kind     string
	done, removed bool
}

// modelCall is an assignment in flight. Its worker is running seqs[0].
type modelCall struct {
	lead *message // nil after a takeover, until the new dispatcher awaits the run
	seqs []uint64
}

func (w *model) violate(format string, args ...any) {
	w.Helper()
	natstest.Violationf(w, "seed %d: %s", w.seed, fmt.Sprintf(format, args...))
	w.FailNow()
}

func (w *model) message(seq uint64) *modelMessage { return w.stream[seq/2-1] }

// send stores a message, half of the time with the same key. The odd sequences belong to other partitions.
func (w *model) send() {
	key := fmt.Sprint(w.IntN(2) * w.IntN(modelKeys))
	w.stream = append(w.stream, &modelMessage{seq: 2 * uint64(len(w.stream)+1), key: key, kind: fmt.Sprint("k", w.IntN(5)/3)})
}

func (w *model) read() {
	var page []read.Message
	for _, m := range w.stream {
		if m.seq > w.d.cursor && !m.removed && len(page) < 5 {
			page = append(page, read.Message{Seq: m.seq, Header: nats.Header{msgstore.HeaderKey: {m.key}, msgstore.HeaderKind: {m.kind}}})
		}
	}
	if err := w.d.handleRead(page, nil); err != nil {
		w.Fatal(err)
	}
}

func (w *model) assign() {
	w.now = w.now.Add(time.Hour)
	w.d.queues.tick(w.now)
	for w.d.cursor >= w.d.lastStarted {
		m := w.d.queues.startNext(w.now)
		if m == nil {
			return
		}
		seqs := append([]uint64{m.seq}, w.d.queues.extendBatch(m)...)
		if m.pending != nil {
			w.calls[slices.IndexFunc(w.calls, func(c *modelCall) bool { return c.seqs[0] == m.seq })].lead = m
			continue
		}
		w.checkStart(m.seq, nil)
		w.calls = append(w.calls, &modelCall{m, seqs})
		w.d.queues.forKind(m.kind).limit = 1 + w.IntN(2) // few slots, so that keys share assignments
	}
}

// checkStart checks that a message may start in the given call.
func (w *model) checkStart(seq uint64, in *modelCall) {
	m := w.message(seq)
	if m.done && !w.lossy {
		w.violate("%d runs twice", seq)
	}
	for _, earlier := range w.stream[:seq/2-1] {
		if earlier.key == m.key && !earlier.done && !earlier.removed {
			w.violate("%d starts before %d", seq, earlier.seq)
		}
	}
	for _, c := range w.calls {
		if other := w.message(c.seqs[0]); c != in && other.key == m.key && !other.removed && !m.removed {
			w.violate("%d starts while %d runs", seq, other.seq)
		}
	}
}

// work lets one worker make progress.
func (w *model) work() {
	if len(w.calls) == 0 {
		return
	}
	i := w.IntN(len(w.calls))
	c := w.calls[i]
	if c.lead == nil {
		return
	}
	m := w.message(c.seqs[0])
	result, err := runResult{Is: statusDone, Seq: m.seq}, error(nil)
	switch n := w.IntN(20); {
	case n < 4:
		result.Is, result.Pause = statusFailed, 1
	case n == 4:
		result.Is = statusStopped
	case n == 5 && c.lead.seq == m.seq:
		result = runResult{Is: statusRefused}
	case n == 6 && w.lossy:
		result, err = runResult{}, outcome.ErrUnknown
	case n == 7 && len(c.seqs) > 1:
		result.Is, result.pending = statusRunning, &pendingRun{}
	default:
		m.done, w.unsaved[m.seq] = true, finishedRun{kind: m.kind, keyHash: hashKey(m.key)}
		if len(c.seqs) > 1 && n < 18 {
			c.seqs = c.seqs[1:]
			w.checkStart(c.seqs[0], c)
			return
		}
	}
	if err := w.d.recordResult(c.lead, result, err); err != nil {
		w.Fatal(err)
	}
	if c.lead, c.seqs = nil, c.seqs[:1]; result.Is != statusRunning {
		w.calls = slices.Delete(w.calls, i, i+1)
	}
}

// save stores a checkpoint, and lets the workers add what they have finished, as they do when they leave.
func (w *model) save() {
	if w.d.cursor < w.d.previous.horizon() {
		return
	}
	limit := modelKeys + w.IntN(4)
	if w.lossy {
		limit = 1 + w.IntN(8)
	}
	p := w.d.queues.snapshot(w.now, limit, maxCheckpointBytes)
	if len(p.Open) > limit || len(p.Marks.Keys) > limit {
		w.Fatalf("seed %d: the checkpoint exceeds %d entries: %+v", w.seed, limit, p)
	}
	if w.IntN(2) == 0 {
		p.markDone(w.unsaved)
	}
	w.checkpoint, w.marked = encodeJSON(p), w.marked+min(len(p.Marks.Keys), 1)
	e := recoveredState{previous: decodeJSON[checkpoint](w.checkpoint)}
	e.initPositions()
	for _, m := range w.stream {
		if _, done := e.recoverMessage(m.seq, m.kind, m.key); done && !m.done && !m.removed {
			w.violate("the checkpoint records %d as done: %s", m.seq, w.checkpoint)
		}
	}
	if w.d.cursor >= w.d.lastStarted { // workers forget what the dispatcher has recorded
		maps.DeleteFunc(w.unsaved, func(seq uint64, _ finishedRun) bool {
			head := w.d.queues.keys[w.message(seq).key]
			return head == nil || seq < head.seq
		})
	}
}

// remove purges, and deletes some finished messages.
func (w *model) remove() {
	keep := w.d.queues.firstUnfinished(w.d.cursor + 1)
	seqs := w.d.queues.finishedBefore(w.now, keep)
	seqs = seqs[:min(len(seqs), w.IntN(3))]
	for _, m := range w.stream {
		if !m.removed && (m.seq < keep || slices.Contains(seqs, m.seq)) {
			if m.removed = true; !m.done {
				w.violate("%d is removed before it is done", m.seq)
			}
		}
	}
	w.d.queues.forgetRemoved(keep, seqs)
}

// deleteWaiting deletes a message that is not running, as an operator might.
func (w *model) deleteWaiting() {
	if len(w.stream) == 0 {
		return
	}
	m := w.stream[w.IntN(len(w.stream))]
	if !m.done && !slices.ContainsFunc(w.calls, func(c *modelCall) bool { return slices.Contains(c.seqs, m.seq) }) &&
		w.d.cursor < m.seq {
		m.removed = true
	}
}

// takeOver replaces the dispatcher without a final checkpoint.
func (w *model) takeOver() {
	p := decodeJSON[checkpoint](w.checkpoint)
	if w.lossy && w.IntN(2) == 0 { // the checkpoint has format 1
		p.Marks = marks{}
		w.checkpoint = encodeJSON(p)
	}
	if w.lossy && w.IntN(2) == 0 { // the workers have crashed, too
		w.calls = nil
		clear(w.unsaved)
	}
	w.calls = slices.DeleteFunc(w.calls, func(c *modelCall) bool { return w.message(c.seqs[0]).done })
	e := recoveredState{previous: p, done: map[uint64]bool{}, runs: map[uint64]*pendingRun{}}
	for seq := range w.unsaved {
		e.done[seq] = true
	}
	for _, c := range w.calls {
		c.lead, c.seqs, e.runs[c.seqs[0]] = nil, c.seqs[:1], &pendingRun{}
	}
	w.d = newModelDispatcher(e)
	w.d.cursor = w.d.initPositions()
	w.d.queues.resumeFrom(p, w.now)
	w.deleteWaiting()
}

// newModelDispatcher returns a dispatcher whose connection never reconnects.
func newModelDispatcher(e recoveredState) *dispatcher {
	return ofKeys(&dispatcher{Keys: &Keys{nc: &nats.Conn{}}, recoveredState: e})
}

// Through failures, crashes, takeovers and checkpoints in both formats, the messages of a key run in order and none is
// lost. Unless a worker crashes or a checkpoint loses its marks, none runs twice.
func TestLines(t *testing.T) {
	natstest.Heavy(t)
	marked := 0
	for seed := range uint64(200) {
		w := &model{
			T: t, Rand: rand.New(rand.NewPCG(seed, 0)), seed: seed, lossy: seed%2 == 0,
			unsaved: map[uint64]finishedRun{}, d: newModelDispatcher(recoveredState{}), now: time.Now(),
		}
		steps := []func(){w.read, w.assign, w.work, w.work, w.work, w.save, w.remove}
		for step := 0; step < 600 || slices.ContainsFunc(w.stream, func(m *modelMessage) bool { return !m.removed }); step++ {
			switch n := w.IntN(100); {
			case step > 50_000:
				w.violate("%d messages never finish", w.d.queues.size)
			case step < 600 && n < 20:
				w.send()
			case step < 1500 && n == 20:
				w.takeOver()
			default:
				steps[w.IntN(len(steps))]()
			}
		}
		marked += w.marked
	}
	if marked < 500 {
		t.Errorf("only %d checkpoints had marks", marked)
	}
}
