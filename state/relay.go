package state

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/vitals"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// The rows of an outbox are in the order of their commits, because they share the stream and the batch with their changes. A
// relay reads them in that order, sends none before the earlier ones of its subject are stored, and deletes only what it has
// sent. A successor or a concurrent relay can therefore repeat a message, but cannot lose one or let it overtake another.
// NATS deduplicates the repeat, and a delayed message is recognized by the sequence of its row.

const (
	rowsPerPage     = 500
	parallelDeletes = 64
	// delayPerRow keeps a relay from spending its time on rereading the backlog of a blocked subject.
	delayPerRow = 100 * time.Microsecond
)

// relay moves the rows of an outbox to their destinations. It is safe for concurrent use.
type relay struct {
	*bucket
	node    *cluster.Node
	store   string
	failure vitals.OutboxFailure
	reading atomic.Pointer[vitals.OutboxReading] // nil until the first page
	pageEnd atomic.Pointer[chan struct{}]        // closed when the current page is done; nil while the relay is idle

	turn        flight.Limiter[struct{}] // guards the remaining fields
	sweep       *sweep                   // nil after an error
	unsendable  map[uint64]time.Time     // the timestamps of the rows that are set aside, by sequence
	floorIsDue  int                      // how many more times the floor has to rise to cover the deleted rows
	lastWarning time.Time
}

// sweep is one pass from the oldest row on, which then follows the new rows for a while. The next sweep retries the rows that
// this one has left, and finds those that came without a notification.
type sweep struct {
	*scanner
	floor    uint64 // All rows before this sequence have been sent.
	barriers packedjob.Barriers
	left     int       // the number of rows that stay
	oldest   time.Time // when the oldest unsent row was stored, or zero if there is none
	refusal  error     // why a row stays that a node with other permissions or settings could send
	endsAt   time.Time // zero until the sweep has reached the newest row
}

func (s *sweep) isOver() bool {
	return s == nil || (!s.endsAt.IsZero() && !time.Now().Before(s.endsAt))
}

// drain relays rows until no new one is left. It reads and sends with ctx, and deletes with a context that lasts at least as long.
// It fails if another node might do better.
func (r *relay) drain(ctx, deleting context.Context) error {
	release, err := r.turn.Acquire(ctx, struct{}{})
	if err != nil {
		return err
	}
	defer release()
	defer r.turnPage(nil)

	for hasMore := true; hasMore; {
		r.turnPage(new(make(chan struct{})))
		if r.sweep.isOver() {
			r.sweep, err = r.beginSweep(ctx)
		}
		if err == nil {
			hasMore, err = r.relayNext(ctx, deleting)
		}

		if err != nil {
			r.sweep = nil
			r.reportFailure(ctx, err)
			return err
		}
	}
	return r.sweep.refusal
}

// turnPage wakes the calls that wait for the current page, and replaces its channel.
func (r *relay) turnPage(next *chan struct{}) {
	if previous := r.pageEnd.Swap(next); previous != nil {
		close(*previous)
	}
}

// beginSweep also raises the floor, which keeps a crash of NATS from reviving a row that was sent: the server can lose the
// record of a deletion. The floor rests only on what the store shows, and not on the memory of a relay, which a restore
// would outdate. If no row precedes the message that holds the floor, the sequence of that message is the next floor.
func (r *relay) beginSweep(ctx context.Context) (*sweep, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	s := &sweep{scanner: r.newScanner(scope{tokens: r.subject + wire.OutboxRowPrefix}), barriers: packedjob.Barriers{}}
	floor, err := r.readKey(ctx, latestKey{subject: r.subject + wire.OutboxFloorKey})
	if err != nil {
		return nil, err
	}
	oldest, err := r.readOldestRow(ctx)
	if err != nil {
		return nil, err
	}

	s.floor, _ = strconv.ParseUint(string(floor.Data), 10, 64) // A missing floor is 0.
	s.revision = floor.Seq
	if oldest.Seq > 0 {
		s.revision = oldest.Seq - 1
	}

	if r.floorIsDue > 0 && s.revision >= floor.Seq {
		next := newMessage(floor.Subject, nil)
		next.Data = strconv.AppendUint(nil, floor.Seq, 10)
		if _, err := write.Publish(ctx, r.js, next, write.IfRevision(floor.Seq)); err == nil { // A full store must still drain.
			r.floorIsDue--
		}
	}
	return s, nil
}

// relayNext relays the next rows of the sweep, and reports whether more may follow.
func (r *relay) relayNext(ctx, deleting context.Context) (hasMore bool, err error) {
	s := r.sweep
	var found []read.Message
	p, err := s.visitPage(ctx, false, func(m read.Message) { found = append(found, m) })
	if err != nil {
		return false, err
	}

	if len(found) == 0 {
		r.recordReading(time.Time{})
	}
	for page := range slices.Chunk(found, rowsPerPage) {
		r.recordReading(page[0].Time)
		if err := r.deleteRows(deleting, r.sendPage(ctx, page)); err != nil {
			return false, err
		}
	}

	if s.isCaughtUp && s.endsAt.IsZero() {
		s.endsAt = time.Now().Add(packedjob.SubjectBackoff + time.Duration(s.left)*delayPerRow)
	}
	return len(p.messages) > 0, nil
}

// sendPage sends the rows that wait behind no other, and returns the sequences of those that can be deleted.
func (r *relay) sendPage(ctx context.Context, page []read.Message) (finished []uint64) {
	s := r.sweep
	var rows []*packedjob.Row
	for _, m := range page {
		row := parseRow(m, r.store)
		switch {
		case m.Seq < s.floor:
			finished = append(finished, m.Seq)
		case r.unsendable[m.Seq].Equal(m.Time), s.barriers.Check(row.Subject, row.Data) != nil:
			s.left++
		default:
			rows = append(rows, row)
		}
	}

	// A row that has failed behind one that was sent may merely have run out of time, so it blocks nothing yet.
	for before := 0; len(rows) > 0 && len(rows) != before; {
		before = len(rows)
		r.sendRows(ctx, rows)
		rows = slices.DeleteFunc(rows, func(row *packedjob.Row) bool {
			seq := uint64(row.ID)
			switch {
			case row.Err == nil:
				finished = append(finished, seq)
			case packedjob.IsUnsendable(row.Err):
				r.setAside(row)
			default:
				return false
			}
			return true
		})
	}

	for _, row := range rows {
		isFirst := s.barriers.Check(row.Subject, row.Data) == nil
		if isFirst && !packedjob.IsWaiting(row.Err) {
			r.reportFailure(ctx, row.Err)
		}
		if errors.Is(row.Err, cluster.ErrDenied) || errors.Is(row.Err, cluster.ErrMissing) {
			s.refusal = row.Err
		}
		s.barriers.Add(row.Subject, row.Data, row.Err)
		s.left++
	}
	return finished
}

// sendRows makes one attempt, and records the error of each row.
func (r *relay) sendRows(ctx context.Context, rows []*packedjob.Row) {
	ctx, cancel := context.WithTimeout(ctx, packedjob.SendTimeout)
	defer cancel()

	for _, row := range rows {
		row.Err = nil
	}
	packedjob.SendBySubject(rows, func(rows []*packedjob.Row) {
		packedjob.SendRows(rows, func(messages []cluster.Packed) ([]error, error) {
			err := jobs.SendPacked(ctx, r.node, messages)
			if batch, ok := errors.AsType[*cluster.BatchError](err); ok {
				return batch.Errors, err
			}
			return nil, err
		})
	})
}

// deleteRows makes only one attempt, because a server that has lost writes gives their sequences to other messages.
func (r *relay) deleteRows(ctx context.Context, seqs []uint64) error {
	if len(seqs) == 0 {
		return nil
	}
	if err := r.sweep.checkHistory(ctx); err != nil {
		return err
	}

	r.floorIsDue = 2 // The first message follows the rows, and the second one makes its sequence the floor.
	return flight.ForEach(parallelDeletes, len(seqs), func(i int) error {
		_, err := write.Delete(ctx, r.nc, r.stream, seqs[i])
		return err
	})
}

// setAside makes this node skip a row, which stays in the store.
func (r *relay) setAside(row *packedjob.Row) {
	r.unsendable[uint64(row.ID)] = row.Time
	r.failure.Record(row.Err, time.Now())
	r.log.Error("a committed message can never be sent; it stays in the state store until you remove it with `nats stream rmm`",
		"stream", r.stream, "seq", row.ID, "subject", row.Subject, "bytes", len(row.Data), "err", row.Err, risk.Attr())
}

// recordReading takes the time of the next row of the sweep, which is zero if there is none.
func (r *relay) recordReading(next time.Time) {
	s := r.sweep
	if s.left == 0 {
		s.oldest = next
	}

	reading := &vitals.OutboxReading{At: time.Now()}
	if !s.oldest.IsZero() {
		reading.Age = max(clock.Of(r.nc).Since(s.oldest), 0)
	}
	r.reading.Store(reading)
}

// report tells the status why rows stay. The status finds the rows by itself, unless its NATS user may not read the store. A
// node that has not relayed lately has nothing to report.
func (r *relay) report(now time.Time) (_ vitals.OutboxReport, ok bool) {
	report, ok := r.reading.Load().Report(now)
	report.LastError = r.failure.Describe(now)
	report.Database = wire.OutboxName(r.store)
	return report, ok
}

// reportFailure records err for the finding about a stuck outbox, and logs it at most once per WarnInterval.
func (r *relay) reportFailure(ctx context.Context, err error) {
	isStopping := ctx.Err() != nil || errors.Is(err, cluster.ErrClosed)
	if isStopping || errors.Is(err, errRescan) {
		return
	}

	r.failure.Record(err, time.Now())
	if time.Since(r.lastWarning) > packedjob.WarnInterval {
		r.lastWarning = time.Now()
		r.log.Warn("cannot send committed messages; they remain in the state store", "err", err)
	}
}
