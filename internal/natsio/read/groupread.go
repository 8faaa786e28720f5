package read

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
)

const (
	busyReads, minGroupedReads = 2, 2
	// missingStreak is the number of consecutive misses after which the next reads are expected to miss too.
	missingStreak   = 8
	maxAnchorBytes  = 4 << 10
	firstGroupPause = 5 * time.Millisecond
)

// GroupRead lets concurrent reads of the last messages of subjects in one stream share a direct get, which costs a
// fraction of the CPU time of a request to the leader for each. A result is never older than the call.
//
// A complete answer also proves the absences, because the server fails it instead of omitting a message that it cannot load.
// An empty answer does not say which stream or replica has given it. A group that is likely to find nothing therefore
// includes an anchor, which is a subject that is known to have a small message.
//
// On a cluster, a group takes two round trips, so only a streak of misses is worth it.
//
// The zero value is ready to use.
type GroupRead struct {
	reads  flight.Grouper[string, Message]
	misses atomic.Int64 // since the last read that has found a message

	// Only one group at a time uses these.
	anchor string
	pause  time.Duration // after the last failure, which may only mean that the stream is being created
}

type groupedRead = flight.GroupedRequest[string, Message]

// ReadLast returns the last message on a subject, or the zero message. It calls get to read it individually, unless a group
// has the answer.
func (g *GroupRead) ReadLast(
	ctx context.Context, nc *nats.Conn, stream, subject string, get func() (Message, error),
) (m Message, err error) {
	policy := flight.GroupPolicy{Busy: busyReads, MinSize: minGroupedReads, MayAbandon: true}
	if g.expectsMisses() {
		policy.Busy = 1
	}

	if IsSingleServer(nc) || g.expectsMisses() {
		m, err = g.reads.Send(ctx, policy, subject,
			func(error) (Message, error) { return get() },
			func(ctx context.Context, group []*groupedRead) time.Duration {
				g.pause = min(max(2*g.pause, firstGroupPause), flight.VerdictLifetime)
				if g.readGroup(ctx, readerOf(nc, stream), group) == nil {
					g.pause = 0
				}
				return g.pause
			})
	} else {
		m, err = get()
	}

	switch {
	case err != nil:
	case m.Seq != 0:
		g.misses.Store(0)
	case ctx.Value(proofKey{}) != nil: // Any other miss is cheap without a group.
		g.misses.Add(1)
	}
	return m, err
}

func (g *GroupRead) expectsMisses() bool { return g.misses.Load() >= missingStreak }

func (g *GroupRead) readGroup(ctx context.Context, r reader, group []*groupedRead) error {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	if !access.MayPublish(ctx, r.nc, r.directSubject()) {
		return natsio.ErrDenied
	}

	if g.expectsMisses() && g.anchor == "" {
		isEmpty, err := g.findAnchor(ctx, r)
		for _, read := range group {
			read.Answered = isEmpty
		}
		if isEmpty || err != nil {
			return err
		}
	}

	var subjects []string
	for _, read := range group {
		subjects = append(subjects, read.In)
	}
	isAnchored := g.expectsMisses() && g.anchor != ""
	if isAnchored {
		subjects = append(subjects, g.anchor)
	}

	answer, err := r.askForLastEach(ctx, subjects)
	found := indexBySubject(answer.messages)
	if m, exists := found[g.anchor]; isAnchored && (!exists || len(m.Data) > maxAnchorBytes) {
		g.anchor = ""
	}

	// A follower can be ahead of its leader, whose next answer would then be older than this one.
	acceptsMessages := IsSingleServer(r.nc)
	for _, read := range group {
		m, exists := found[read.In]
		read.Out = m
		read.Answered = answer.isComplete()
		if exists {
			read.Answered = acceptsMessages
		}
	}
	return err
}

var errNoAnchor = errors.New("the stream does not end with a small message")

// findAnchor makes the last message of the stream the anchor, or reports that the stream is empty.
func (g *GroupRead) findAnchor(ctx context.Context, r reader) (isEmpty bool, err error) {
	last, exists, err := r.askLeader(ctx, Query{LastBySubj: ">"})
	switch {
	case err != nil:
		return false, err
	case exists && len(last.Data) <= maxAnchorBytes:
		g.anchor = last.Subject
		return false, nil
	case exists, !access.Allows(ctx, r.nc, r.infoSubject()):
		return false, errNoAnchor
	}

	info, err := r.readInfo(ctx)
	if err != nil || info.State.Msgs > 0 {
		return false, cmp.Or(err, errNoAnchor)
	}
	return true, nil
}
