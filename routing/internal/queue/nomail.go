package queue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// A named node that changes its policy to None still has the consumers of its last run. It handles the broadcasts that were
// accepted for it, while package recovery turns its mail into dead letters. It deletes each consumer once that is empty.

// leftoverInterval is how often such a node looks whether a consumer is empty. By the first time, every connected sender
// knows the new policy.
const leftoverInterval = 5 * viewLag

// leftovers says which consumers a node with the policy None has inherited.
type leftovers struct{ mailbox, broadcasts bool }

// findLeftovers looks for the consumers of an earlier run.
func (q *Queue) findLeftovers(ctx context.Context) (found leftovers, err error) {
	if q.Mail != kvregistry.MailNone || q.Anonymous || len(q.Kinds) == 0 {
		return found, nil
	}

	lookUp := func(base string, exists *bool) error {
		c := q.newConsumer(base, q.Naming.NodeConsumer(q.Node), ackWait)
		return natsio.Retry(ctx, q.NC, func(ctx context.Context) error {
			_, err := c.fetchInfo(ctx)
			*exists = err == nil
			return outcome.Ignore(err, jetstream.ErrConsumerNotFound)
		})
	}
	err = flight.All(
		func() error { return lookUp(msgstore.Mail, &found.mailbox) },
		func() error { return lookUp(msgstore.Fanout, &found.broadcasts) },
	)
	return found, err
}

// startDeletingLeftovers deletes the inherited consumers in the background, until the Queue stops. The caller must hold the
// lock.
func (q *Queue) startDeletingLeftovers(found leftovers) {
	ctx, cancel := context.WithCancel(q.ctx)
	q.stopDeletingLeftovers = cancel

	repeat := func(deleteIfEmpty func(context.Context) (bool, error)) {
		for natsio.Sleep(ctx, leftoverInterval) {
			isDeleted, err := deleteIfEmpty(ctx)
			if isDeleted || errors.Is(err, jetstream.ErrConsumerNotFound) || natsio.IsPermanent(err) { // It expires otherwise.
				return
			}
		}
	}
	if found.mailbox {
		q.deletingLeftovers.Go(func() { repeat(q.deleteLeftoverMailbox) })
	}
	if found.broadcasts {
		q.deletingLeftovers.Go(func() { repeat(q.deleteLeftoverBroadcasts) })
	}
}

// leftoverTimeout bounds one attempt to delete a consumer.
const leftoverTimeout = 10 * time.Second

func (q *Queue) deleteLeftoverMailbox(ctx context.Context) (isDeleted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, leftoverTimeout)
	defer cancel()

	c := q.mailboxConsumer(q.Node)
	info, err := c.fetchInfo(ctx)
	if err != nil || hasBacklog(info) || info.NumWaiting > 0 {
		return false, err
	}

	if err := c.purgeToAckFloor(ctx, info); err != nil { // A later consumer would deliver the handled mail again.
		return false, err
	}
	err = c.delete(ctx)
	return err == nil, err
}

func (q *Queue) deleteLeftoverBroadcasts(ctx context.Context) (isDeleted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, leftoverTimeout)
	defer cancel()

	c := q.broadcastConsumer(q.Node)
	if p := q.findPuller(c.base, c.name()); p != nil {
		info, err := c.fetchInfo(ctx)
		if err != nil || hasBacklog(info) {
			return false, outcome.Ignore(err, jetstream.ErrConsumerNotFound) // The puller creates it again.
		}

		p.stop()
		select {
		case <-p.done:
		case <-ctx.Done():
			return false, ctx.Err()
		}
		if !q.removePuller(p) {
			return false, outcome.ErrClosed
		}
	}

	err = c.delete(ctx)
	return err == nil, err
}

// removePuller forgets a puller that has exited. It returns false if a shutdown has begun, which still needs its consumer.
func (q *Queue) removePuller(gone *puller) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	if !q.stopped {
		// Readers keep the old slice.
		q.pullers = slices.DeleteFunc(slices.Clone(q.pullers), func(p *puller) bool { return p == gone })
	}
	return !q.stopped
}
