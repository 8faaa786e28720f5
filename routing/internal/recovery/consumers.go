package recovery

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/routing/internal/queue"
)

const (
	// dormantAfter is how long an offline node keeps its mailbox consumer, so that a restart does not have to create one.
	dormantAfter = 5 * time.Minute
	// startupGrace is how long a new member considers no node dormant. If the whole cluster was down, all other nodes
	// look dormant to the first one, although they are about to start too.
	startupGrace = time.Minute
	// minDeletionInterval limits the cost of a crash loop, in which every crash causes a scan. It allows several attempts
	// before the record of an anonymous node expires.
	minDeletionInterval = 10 * time.Second
)

// requestDeletion makes deleteConsumers run once more. It never blocks.
func (r *Recovery) requestDeletion() {
	select {
	case r.deletionDue <- struct{}{}:
	default:
	}
}

// deleteConsumers deletes the unneeded consumers of absent nodes on request, until ctx is canceled.
func (r *Recovery) deleteConsumers(ctx context.Context) {
	var failures natsio.Failures
	for {
		select {
		case <-r.deletionDue:
		case <-ctx.Done():
			return
		}

		limited, cancel := context.WithTimeout(ctx, scanInterval/2)
		isUrgent, err := r.q.DeleteUnneeded(limited, r.classifyNode)
		cancel()
		r.logError(ctx, failures.Record(err), err, "cannot delete the consumers of absent nodes; retrying at the next scan")
		if isUrgent {
			r.requestDeletion()
		}

		if !natsio.Sleep(ctx, minDeletionInterval) {
			return
		}
	}
}

// classifyNode returns what the current view says about the absence of a node.
func (r *Recovery) classifyNode(node string) queue.Absence {
	v := r.view()
	m, isKnown := v.Member(node)
	switch {
	case !v.Fresh || !r.q.Gone(node):
		return queue.Expected
	case !isKnown:
		return queue.Abandoned
	case m.Anonymous && m.HasExited:
		return queue.Exited
	case m.Retired, !m.Anonymous && !r.q.MayReturn(node):
		return queue.Abandoned
	case r.q.Clock.Since(m.LastSeen) >= dormantAfter && time.Since(r.startedAt) >= startupGrace:
		return queue.Dormant
	}
	return queue.Expected
}
