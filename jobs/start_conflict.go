package jobs

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobrun"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// This file handles new work under a used ID. A caller that waits gets an error. It is too late for that once a start has
// been committed to an outbox, so its message becomes a dead letter.

var (
	errOtherMessage   = errors.New("exists with another message or key, so this message does not run")
	errSentToEndedJob = errors.New("jobs: the job with this ID has ended, and had another message or key: use a new ID for new work")
)

func refuseOtherMessage(id string) error { return fmt.Errorf("job %.200s %w", id, errOtherMessage) }

// originOf returns the origin of the jobs that are started with ctx.
func originOf(ctx context.Context) jobrecord.Origin {
	if caller := jobrun.RunOf(ctx).Caller(); caller != nil {
		return jobrecord.NewOrigin(caller.Message, caller.Delivery)
	}
	return jobrecord.NoHandler
}

// isNewWork reports whether the start e, which has found the job j, is no repeat. A redelivered handler may repeat its start
// with any message, but only with one. If it has used the ID for two, its retry would otherwise hide the error.
func isNewWork(ctx context.Context, j *record, e jobrecord.Start) bool {
	caller := jobrun.RunOf(ctx).Caller()
	if caller == nil || !e.IsRedelivery(j) {
		return e.ConflictsWith(j)
	}

	first, _ := caller.Repeats.LoadOrStore(e.ID, e.Digest)
	return first != e.Digest && e.ConflictsWith(j)
}

// hasInputOf reports whether the input of the job j equals that of the start once it has the same Go type. During a rolling
// update, a repeat can come from a version whose type has gained or lost a field.
func (p *preparedStart) hasInputOf(j *record) bool {
	stored := j.Input.Body
	if stored == nil {
		return false
	}

	decoded := reflect.New(reflect.TypeOf(p.input))
	err := p.store.router.Decode(cluster.Raw{ContentType: stored.ContentType, Data: stored.Bytes()}, decoded.Interface())
	input, isMessage := decoded.Elem().Interface().(cluster.Message)
	return err == nil && isMessage && !isNilMessage(input) && digestMessage(input, j.Key) == p.event.Digest
}

// refusedMessage returns the message of a committed start that cannot take its ID.
func (job *packedJob) refusedMessage(refusal error) jobrecord.Message {
	reason := outcome.OneLine(fmt.Errorf("jobs: a committed job is not started: %w; "+
		"start it with a new ID, or replay this dead letter once the ID is free", refusal))

	m := job.firstMessage()
	m.Header.Set(wire.HeaderJobRefused, reason)
	markAsDeadLetter(&m, 0, reason)
	return m
}

// markAsDeadLetter makes the node that receives m store it as a dead letter without calling its handler. It removes any
// delay, because a delayed message would replace the one that has its ID.
func markAsDeadLetter(m *jobrecord.Message, attempts int, reason string) {
	failure := wire.FinalFailure{Attempts: attempts, Reason: reason}
	m.Header.Set(wire.HeaderDeadPending, failure.Header())
	m.At = time.Time{}
	m.After = 0
}
