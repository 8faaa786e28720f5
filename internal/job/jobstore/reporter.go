package jobstore

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// messageTimeout limits how long an operation on a message waits for the bucket. It outlasts an election.
	messageTimeout = 30 * time.Second
	// briefTimeout does the same for a report that the operation can do without, or that is repeated anyway.
	briefTimeout = 5 * time.Second
)

// Reporter is how package routing reports what happens to a message outside of its handler. A report does nothing if the
// message is not a job, if it does not concern the job, or if the NATS user has no access to jobs.
type Reporter struct{ store *Store }

// Reporter returns the Reporter that writes to s.
func (s *Store) Reporter() Reporter { return Reporter{s} }

// Now returns the time by the clock of the records.
func (r Reporter) Now() time.Time { return r.store.Now() }

// SeriesModeOf returns the mode of a message that is a run of a series, and otherwise "". The header alone proves
// nothing, because a handler may copy its headers to other messages.
func SeriesModeOf(id string, h nats.Header) string {
	if mode := h.Get(wire.HeaderJobSeries); mode != "" && jobrecord.SeriesIDOf(id) != "" {
		return mode
	}
	return ""
}

// DropReport says what the drop of a message means for its job.
type DropReport struct {
	Canceled bool  // The drop has canceled the job.
	Keep     bool  // The job needs the message for its undos.
	Refusal  error // The job was undoing already, so the drop has no effect.
}

// ReportDrop cancels the job of a message that is about to be dropped. A cancellation since the drop began counts as its
// own, because the reply to that write can be lost.
func (r Reporter) ReportDrop(ctx context.Context, id, kind string, h nats.Header, began time.Time) (DropReport, error) {
	incarnation := h.Get(wire.HeaderJob)
	cancel := jobrecord.Cancel{Kind: kind, Incarnation: incarnation}
	c, err := r.store.updateIfAllowed(ctx, id, func(j *jobrecord.Record) jobrecord.Event {
		// The message of a run precedes its record. Its Start accepts a record that is canceled already.
		if j.State == "" && !j.Tombstone && SeriesModeOf(id, h) != "" {
			return jobrecord.Sequence{jobrecord.Start{ID: id, Kind: kind, Incarnation: incarnation}, cancel}
		}
		return ifOpenJob(j, cancel)
	})

	j, now := &c.After, r.Now()
	report := DropReport{
		Canceled: c.Stored(),
		Keep:     j.Kind == kind && !j.IsOtherIncarnation(incarnation) && !j.Allows(jobrecord.ActionDrop, now),
	}
	isOwn := c.Stored() || j.Flow.Undo.Outcome == jobrecord.Canceled && j.Flow.Undo.Since >= began.UnixMilli()
	if report.Keep && !isOwn {
		report.Refusal = j.Refuse(jobrecord.ActionDrop, now)
	}
	return report, err
}

// ReportCancel cancels the job whose delayed message is about to be canceled, and reports whether there was one.
func (r Reporter) ReportCancel(ctx context.Context, id string) (canceled bool, err error) {
	isDelayed := func(j *jobrecord.Record) bool { return j.IsUntouched() && j.Due.After(r.Now()) }
	c, err := r.store.updateIfJob(ctx, id, jobrecord.Cancel{Matches: isDelayed})
	return c.Stored(), err
}

// ReportDue notes that the delay of a message is about to be skipped. If that fails, a repair of the job only comes later.
func (r Reporter) ReportDue(ctx context.Context, id, kind string, h nats.Header) {
	_, _ = r.store.updateBriefly(ctx, id, jobrecord.EndDelay{Kind: kind, Incarnation: h.Get(wire.HeaderJob)})
}

// ReportDeadLetter fails the job of a message that becomes a dead letter on a node that does not handle its kind.
func (r Reporter) ReportDeadLetter(ctx context.Context, id, kind string, h nats.Header, reason error) error {
	e := jobrecord.DeadLetter{ID: id, Kind: kind, Incarnation: h.Get(wire.HeaderJob), Error: reason.Error()}
	_, err := r.store.updateBriefly(ctx, id, e)
	return err
}

// CheckDeadLetterDrop returns an error that wraps jobrecord.ErrNotDroppable if a job needs the dead letter with a sequence.
func (r Reporter) CheckDeadLetterDrop(ctx context.Context, id, kind string, h nats.Header, letter uint64) error {
	if ctx.Value(deletionKey{}) == id {
		return nil
	}
	c, err := r.store.updateIfJob(ctx, id, jobrecord.Sequence{})
	if j := &c.After; err == nil && j.Kind == kind && !j.IsOtherIncarnation(h.Get(wire.HeaderJob)) && letter > j.Letter {
		return j.RefuseDeadLetterDrop(r.Now())
	}
	return err
}

type deletionKey struct{}

// WithDeletion returns a context under which the dead letter of a job may be dropped, because the job itself is being deleted.
func WithDeletion(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, deletionKey{}, id)
}

// ReportReplay reopens the job of a dead letter that is about to be resent. The caller passes the result of that to
// reportResult. If the message was refused, the job has failed again.
//
// A record that cannot be updated does not prevent the replay, because a replayed message also reopens its job.
func (r Reporter) ReportReplay(ctx context.Context, id, kind string, h nats.Header, letter uint64) (reportResult func(error)) {
	reopened, _ := r.store.updateBriefly(ctx, id, jobrecord.Reopen{Kind: kind, Incarnation: h.Get(wire.HeaderJob), Letter: letter})
	return func(err error) {
		if errors.Is(err, outcome.ErrNotDelivered) && reopened.Stored() {
			// If this fails too, or the outcome is unknown, the reconciler completes the replay.
			_, _ = r.store.updateBriefly(context.WithoutCancel(ctx), id, jobrecord.RevertReopen{Letter: letter, Code: reopened.Before.Code})
		}
	}
}

func (s *Store) updateBriefly(ctx context.Context, id string, e jobrecord.Event) (Change, error) {
	ctx, cancel := context.WithTimeout(ctx, briefTimeout)
	defer cancel()
	return s.updateIfJob(ctx, id, e)
}

func (s *Store) updateIfJob(ctx context.Context, id string, e jobrecord.Event) (Change, error) {
	return s.updateIfAllowed(ctx, id, func(r *jobrecord.Record) jobrecord.Event { return ifOpenJob(r, e) })
}

// ifOpenJob returns e for a job that is not final, and otherwise an event that changes nothing.
func ifOpenJob(r *jobrecord.Record, e jobrecord.Event) jobrecord.Event {
	if !r.IsJob() || r.IsFinal() {
		return jobrecord.Sequence{}
	}
	return e
}

// updateIfAllowed is UpdateFunc for a caller that may have no access to jobs.
func (s *Store) updateIfAllowed(ctx context.Context, id string, event func(*jobrecord.Record) jobrecord.Event) (Change, error) {
	if id == "" || !access.Allows(ctx, s.cfg.NC, "$JS.API.STREAM.MSG.GET."+s.stream, s.cfg.Cluster.KeySubject(wire.Jobs, "*")) {
		return Change{}, nil
	}
	ctx, cancel := context.WithTimeout(WithHolder(ctx, &Holder{ID: id}), messageTimeout)
	defer cancel()
	c, err := s.UpdateFunc(ctx, id, event)
	return c, outcome.Ignore(err, natsio.ErrMissing, natsio.ErrDenied, jobrecord.ErrNotFound, jobrecord.ErrEnded, jobrecord.ErrLeftover)
}
