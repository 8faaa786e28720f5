package read

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/flight"
)

const busyReads, minGroupedReads = 2, 2

// GroupRead lets concurrent reads of the last messages of subjects in one stream share a direct get, which costs a
// fraction of the CPU time of a request to the leader for each. It does so only on a single server, where [LastEach]
// takes one round trip. A result is never older than the call.
//
// The zero value is ready to use.
type GroupRead struct {
	reads flight.Grouper[string, Message]
}

type groupedRead = flight.GroupedRequest[string, Message]

// ReadLast returns the last message on a subject. It calls get to read it individually, unless a group has found it.
func (g *GroupRead) ReadLast(
	ctx context.Context, nc *nats.Conn, stream, subject string, get func() (Message, error),
) (Message, error) {
	if !IsSingleServer(nc) {
		return get()
	}
	return g.reads.Send(ctx, flight.GroupPolicy{Busy: busyReads, MinSize: minGroupedReads, MayAbandon: true}, subject,
		func(error) (Message, error) { return get() },
		func(ctx context.Context, group []*groupedRead) time.Duration {
			if g.readGroup(ctx, nc, stream, group) != nil {
				return flight.VerdictLifetime
			}
			return 0
		})
}

func (g *GroupRead) readGroup(ctx context.Context, nc *nats.Conn, stream string, group []*groupedRead) error {
	subjects := make([]string, len(group))
	for i, r := range group {
		subjects[i] = r.In
	}
	found, err := LastEach(ctx, nc, stream, subjects)
	for _, r := range group {
		r.Out, r.Answered = found[r.In]
	}
	return err
}
