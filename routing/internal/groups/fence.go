package groups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/routing/internal/request"
)

// A skip or a drop edits the checkpoint, but the dispatcher that wrote it keeps assigning the events until it notices. The
// node that has made the edit therefore fences that dispatcher off, by announcing a later term to the workers as a
// takeover does. Every successor starts from the edited checkpoint.

const (
	// fenceTimeout outlasts the detection of a node that hangs and has the default lease.
	fenceTimeout = 20 * time.Second
	// minDisconnectedPeriod outlasts the terms and the assignments of a node that has neither a connection nor a lease.
	minDisconnectedPeriod = 3 * time.Second
)

// FenceOff returns nil once no node can start an event that a dispatcher has assigned without knowing of an edit.
// Otherwise the error wraps [outcome.ErrUnconfirmed].
func (g *Groups) FenceOff(ctx context.Context, e groupstate.Edited) error {
	if e.Term == 0 { // There has never been a dispatcher.
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	f := &fencing{Groups: g, edited: e, fenced: map[request.Node]bool{}, absentSince: map[request.Node]time.Time{}}
	for {
		open := f.askWorkers(ctx)
		if len(open) == 0 || f.hasSuccessor(ctx) {
			return nil
		}
		if !natsio.Backoff(ctx, retryDelay) {
			err := fmt.Errorf("%w: nodes that did not answer can start the removed events until they reach NATS again: %.1000s",
				outcome.ErrUnconfirmed, strings.Join(open, ", "))
			return natsio.AddContextError(ctx, err)
		}
	}
}

// fencing is the state of one call of FenceOff.
type fencing struct {
	*Groups
	edited      groupstate.Edited
	fenced      map[request.Node]bool
	absentSince map[request.Node]time.Time
}

// askWorkers announces the term to the workers that have not accepted it, and returns the IDs of those that remain.
func (f *fencing) askWorkers(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(f.listReaders(f.edited.Reader), func(n request.Node) bool { return f.fenced[n] })
	q := request.Request{Kind: statusKind, Data: encodeJSON(query{Reader: f.edited.Reader, Term: f.edited.Term + 1})}
	open := map[string]bool{}
	for a, err := range f.Caller.Gather(ctx, nodes, q) {
		if f.isFenced(a, err) {
			f.fenced[a.Node] = true
		} else {
			open[a.Node.ID] = true
		}
	}
	return slices.Sorted(maps.Keys(open))
}

// isFenced judges the answer of a worker. One that knows an even later term proves nothing, because the dispatcher of
// that term may have taken over before the edit, while the stream was too full for its claim.
func (f *fencing) isFenced(a request.Answer, err error) bool {
	if !errors.Is(err, nats.ErrNoResponders) {
		delete(f.absentSince, a.Node)
		hasAccepted := err == nil && !decodeJSON[report](a.Data).Superseded
		return hasAccepted || errors.Is(err, outcome.ErrNoHandler)
	}
	if f.absentSince[a.Node].IsZero() {
		f.absentSince[a.Node] = time.Now()
	}
	// After the last member has crashed, nobody declares it dead.
	m := f.View().Incarnation(a.Node.ID, a.Node.Token)
	return m == nil || time.Since(f.absentSince[a.Node]) >= max(m.Lease, minDisconnectedPeriod)
}

// hasSuccessor reports whether another dispatcher has claimed the checkpoint, which it does after it has fenced all workers.
func (f *fencing) hasSuccessor(ctx context.Context) bool {
	c, err := f.stored.Load(ctx, f.edited.Reader)
	return err == nil && c.Term > f.edited.Term
}
