package queue

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// overflowRequests limits the concurrent reads and deletions of an overflow.
const overflowRequests = 16

func (c *consumer) newOverflow() overflow {
	if c.quotas == 0 {
		return overflow{}
	}
	o := overflow{lines: map[string]*kindLine{}, bySeq: map[uint64]*overflowMessage{}}
	for kind, r := range c.q.Kinds {
		o.lines[kind] = &kindLine{runner: r}
	}
	return o
}

func quotaOf(r *handler.Runner) int { return quotaPerSlot * r.Slots(handler.Mail) }

// hasCapacity reports whether another message of the kind may be in flight. A paused kind gets one, which notices the resume.
func (l *kindLine) hasCapacity() bool {
	if l.runner.Paused() {
		return l.active == 0
	}
	return l.active < quotaOf(l.runner)
}

// lineOf returns the line of a message that needs a handler slot, or nil.
func (p *puller) lineOf(e *msgstore.Entry) *kindLine {
	if e.Target == msgstore.All && !p.q.MatchesBroadcast(e.Header) {
		return nil
	}
	return p.overflow.lines[e.Kind]
}

// advanceLine puts the next messages of a line in flight, as far as its quota allows.
func (p *puller) advanceLine(l *kindLine) {
	for l != nil && len(l.waiting) > 0 && l.hasCapacity() && p.leaveCtx.Err() == nil {
		next := l.waiting[0]
		if next.entry == nil {
			p.loadLine(l)
			return
		}

		p.overflow.remove(next)
		now := time.Now()
		p.enqueue(p.register(next.entry, l, next.reply, now), now)
	}
}

// loadLine reads the next messages of a line again. After an error, the next tick repeats that.
func (p *puller) loadLine(l *kindLine) {
	if l.isLoading {
		return
	}
	l.isLoading = true
	next := slices.Clone(l.waiting[:min(len(l.waiting), quotaOf(l.runner))])
	found := make([]read.Message, len(next))
	p.background.run(func(context.Context) error {
		return flight.ForEach(overflowRequests, len(next), func(i int) (err error) {
			found[i], _, err = read.FindAtLeader(p.leaveCtx, p.q.NC, p.stream, next[i].seq)
			return err
		})
	}, func(err error) {
		l.isLoading = false
		if err != nil {
			p.q.Log.Info("cannot read waiting messages; retrying", "stream", p.stream, "kind", l.runner.Name, "err", err)
			return
		}
		for i, m := range next {
			switch {
			case m.entry != nil:
			case found[i].Seq == 0, !found[i].Time.Equal(m.stored): // A restored stream reuses sequences.
				p.dropFromOverflow(m.seq)
				p.noteMissed()
			default:
				m.entry = p.q.Entry(found[i], p.stream)
				m.entry.Deliveries++
			}
		}
		p.advanceLine(l)
	})
}

// dropFromOverflow forgets a message that has left its stream.
func (p *puller) dropFromOverflow(seq uint64) {
	if m := p.overflow.bySeq[seq]; m != nil {
		p.overflow.remove(m)
		_ = p.sendVerdict(m.reply, ack) // After a failure, the message is redelivered to the overflow.
	}
}

// postponeOverflow postpones the redelivery of the messages for which that is due by a tick.
func (p *puller) postponeOverflow(tick int) {
	for _, m := range p.overflow.bySeq {
		if m.postponeAt <= tick {
			_ = p.sendVerdict(m.reply, m.postpone(p.clock.ticks)) // After a failure, it is redelivered to the overflow.
		}
	}
}

// tendOverflow does the periodic work of the overflow.
func (p *puller) tendOverflow() {
	for _, l := range p.overflow.lines {
		p.advanceLine(l)
	}
	p.postponeOverflow(p.clock.ticks)

	seqs, ok := p.overflow.takeOvertakers(!p.leaving)
	if !ok {
		return
	}
	p.background.run(func(context.Context) error { // A retry after an outage could hit a restored stream.
		return flight.ForEach(overflowRequests, len(seqs), func(i int) error {
			ctx, cancel := context.WithTimeout(p.leaveCtx, natsio.RequestTimeout)
			defer cancel()
			_, err := write.Delete(ctx, p.q.NC, p.stream, seqs[i])
			return err
		})
	}, func(error) { p.overflow.isDeleting = false }) // The purge after the wait removes what is left.
}
