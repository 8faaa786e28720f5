package queued

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// sparseBatchSize limits the reads in LATER while most of its messages belong to another queue.
const sparseBatchSize = 8

// laterQueue holds the messages that wait in LATER for their due time. The name of a delayed message has two tokens.
// Longer names belong to copies of messages that were delivered before: retries, blocked messages and standbys.
type laterQueue struct {
	*scan
	span
	copies bool
	sparse bool
	reread bool                       // whether the span has been extended
	held   map[string]map[uint64]Held // by node
}

func (s *scan) openLater(ctx context.Context, name queueName) (queue, error) {
	info, err := s.streamInfo(ctx, wire.Later)
	if err != nil {
		return nil, err
	}
	q := &laterQueue{scan: s, copies: name.family == retryFamily, held: map[string]map[uint64]Held{}}
	q.span = span{info.Config.Name, s.Cluster.Subject(wire.Delayed, "*.*"), info.State.LastSeq}
	if q.copies {
		q.subject += ".>"
	} else if s.filter.ID != "" {
		q.subject = s.DelayedSubject(s.filter.ID)
	}
	return q, nil
}

func (q *laterQueue) read(ctx context.Context, after uint64, size int) (b batch, err error) {
	first, err := q.readSpan(ctx, q.span, after, 1)
	if len(first) == 0 && err == nil && q.dropping && !q.reread {
		return batch{last: after, more: true}, q.extendSpan(ctx)
	}
	if len(first) == 0 {
		return b, err
	}
	if q.sparse {
		size = min(size, sparseBatchSize)
	}
	if !q.copies && q.filter.ID != "" {
		size = 1
	}
	info := q.infos[wire.Later]
	largest := max(len(first[0].Data), int(info.State.Bytes/max(info.State.Msgs, 1)), 1)
	n := min(uint64(min(size-1, maxBatchBytes/largest)), q.end-first[0].Seq)
	all, err := read.GetRange(ctx, q.NC, q.stream, first[0].Seq+1, int(n))
	b.last, b.more = first[0].Seq+n, true
	for _, stored := range append(first, all...) {
		family, name := q.Cluster.ParseSubject(stored.Subject)
		if family != wire.Delayed || strings.Count(name, ".") > 1 != q.copies {
			continue
		}
		b.scanned++
		described, ok := waiting.InLater(q.Cluster, stored)
		m := q.Decode(stored, stored.Header.Get(wire.HeaderScheduleTarget))
		m.setState(described.Entry)
		if described.Assigned {
			held, err := q.isHeld(ctx, m)
			if err != nil {
				return b, err
			}
			ok = held
		}
		if ok {
			b.waiting = append(b.waiting, m)
		}
	}
	q.sparse = 4*b.scanned < int(n)
	return b, err
}

// extendSpan lets a purge meet the messages that were stored again behind its end while it ran, as RunNow does. They would
// reach the next queue only after the purge has left it.
func (q *laterQueue) extendSpan(ctx context.Context) error {
	delete(q.infos, wire.Later)
	info, err := q.streamInfo(ctx, wire.Later)
	if err != nil {
		return err
	}

	q.end = info.State.LastSeq
	q.reread = true
	return nil
}

// originalOf returns the sequence in MAIL of which m is a copy, or 0.
func (q *laterQueue) originalOf(m Message) uint64 {
	rest, _ := strings.CutPrefix(m.Subject, q.Cluster.Subject(wire.Delayed, q.Cluster.Stream(wire.Mail)+"."))
	rest, _, _ = strings.Cut(rest, ".")
	seq, _ := strconv.ParseUint(rest, 10, 64)
	return seq
}

// isHeld reports whether m is the standby of a mailbox message whose handler has not started.
func (q *laterQueue) isHeld(ctx context.Context, m Message) (bool, error) {
	seq := q.originalOf(m)
	if seq == 0 || m.Node == "" {
		return false, nil
	}
	if q.held[m.Node] == nil {
		held, _, err := q.askHeld(ctx, queueName{wire.Mailbox, m.Node})
		if err != nil {
			return false, err
		}
		q.held[m.Node] = held
	}
	return q.held[m.Node][seq] == Held{Waiting: true, BackedUp: true}, nil
}

func (q *laterQueue) remove(ctx context.Context, ms []Message) (int, error) {
	if q.copies { // No later message has the subject of a copy.
		return q.deleteMessages(ctx, ms)
	}

	// The messages that are due come last, or others would fall due and escape during the wait for their firing.
	var pending, due []Message
	now := clock.Of(q.NC).Now()
	for _, m := range ms {
		if m.Due.After(now) {
			pending = append(pending, m)
		} else {
			due = append(due, m)
		}
	}

	n, err := q.deleteGuarded(ctx, pending)
	if err != nil {
		return n, err
	}
	more, err := q.deleteGuarded(ctx, due)
	return n + more, err
}

// deleteGuarded is deleteMessages for delayed messages, whose IDs can be used again.
func (q *laterQueue) deleteGuarded(ctx context.Context, ms []Message) (n int, err error) {
	stored := make([]read.Message, len(ms))
	for i, m := range ms {
		stored[i] = m.Message
	}

	err = q.GuardRemoval(ctx, stored, func() (_ bool, err error) {
		n, err = q.deleteMessages(ctx, ms)
		return true, err // A deletion whose reply was lost may not be counted.
	})
	return n, err
}

func (q *laterQueue) deleteMessages(ctx context.Context, ms []Message) (int, error) {
	var seqs []uint64
	dueTimes := map[uint64]time.Time{}
	for _, m := range ms {
		if seq := q.originalOf(m); m.State == stats.QueuedReady && seq > 0 {
			q.releaseLater(queueName{wire.Mailbox, m.Node}, seq) // The node removes the standby, which it would otherwise store again.
		} else {
			seqs = append(seqs, m.Seq)
			dueTimes[m.Seq] = m.Due
		}
	}
	n, err := deleteTimed(ctx, q.NC, q.stream, seqs, dueTimes)
	return n + len(ms) - len(seqs), err
}

func (q *laterQueue) makeDue(ctx context.Context, m Message) (bool, error) {
	return q.MakeDue(ctx, m.Message)
}
