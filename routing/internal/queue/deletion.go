package queue

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// The deletion of another node's consumer must not hit a node that has just rejoined, but NATS has no conditional deletion.
// It therefore announces itself by pausing the consumer, and then reads the node's record. A joining node does the opposite:
// it registers, and then looks for the pause. At least one of the two sees the other.
//
// The pause also keeps the consumer from delivering, so no more mail is handled between the last check and the deletion.

const (
	// joinAllowance is how long a new node may have consumers before it is a member.
	joinAllowance = 30 * time.Second
	// deletionNotice is how long the pause lasts that announces a deletion.
	deletionNotice = 8 * time.Second
	// viewLag is how long a registration takes to reach the view of a connected node, and a pause to reach its consumer.
	viewLag = time.Second
	// deletionPollInterval is how often a joining node looks for the outcome of an announced deletion.
	deletionPollInterval = 250 * time.Millisecond
)

// peerConsumer is the mailbox consumer or the broadcast consumer of another node.
type peerConsumer struct {
	*consumer
	node string
}

// deletionRule reports whether a consumer in the given state may be deleted. It reads the node's record last, so that a node
// has as little time as possible to return unnoticed.
type deletionRule func(context.Context, *jetstream.ConsumerInfo) (bool, error)

// listPeerConsumers returns the consumers that other nodes have on a stream, or none if the NATS user may not list them.
func (q *Queue) listPeerConsumers(ctx context.Context, base string) (all []peerConsumer, err error) {
	names, err := provision.ConsumerNames(ctx, q.NC, q.Stream(base))
	for _, name := range names {
		node, isOfNode := wire.ParseNodeConsumer(name)
		if isOfNode && node != q.Node {
			all = append(all, peerConsumer{q.newConsumer(base, name, ackWait), node})
		}
	}
	return all, err
}

// deleteIfAllowed deletes the consumer if a rule allows that both before and after the announcement.
func (c peerConsumer) deleteIfAllowed(ctx context.Context, allows deletionRule) (isDeleted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, deletionNotice/2) // The other half is for a request that is still in transit.
	defer cancel()

	info, err := c.fetchInfo(ctx)
	if err != nil || announcesDeletion(info.PauseRemaining) {
		return false, err
	}
	if ok, err := allows(ctx, info); err != nil || !ok {
		return false, err
	}

	// If two nodes deleted the consumer, the slower one could hit its replacement. The end of the pause is therefore unique,
	// and only the node whose pause is in effect continues.
	until := c.q.Clock.Now().Add(deletionNotice - rand.N(time.Millisecond))
	if _, err := c.q.JS.PauseConsumer(ctx, c.stream, c.name(), until); err != nil {
		return false, err
	}
	natsio.Sleep(ctx, viewLag)

	info, err = c.fetchInfo(ctx)
	if err != nil || info.Config.PauseUntil == nil || !info.Config.PauseUntil.Equal(until) {
		return false, err
	}
	if ok, err := allows(ctx, info); err != nil || !ok {
		// The node may have returned, and be waiting for the end of the pause. If this fails, the pause expires.
		_, _ = c.q.JS.ResumeConsumer(ctx, c.stream, c.name())
		return false, err
	}

	err = c.delete(ctx)
	return err == nil, err
}

// announcesDeletion tells the rest of a pause by deleteIfAllowed from the longer pause of an operator.
func announcesDeletion(left time.Duration) bool { return left > 0 && left <= 2*deletionNotice }

// awaitDeletion waits for the end of a pause by deleteIfAllowed, if the latest info has shown one. It returns
// jetstream.ErrConsumerNotFound if the consumer is deleted meanwhile.
func (c *consumer) awaitDeletion(ctx context.Context) error {
	for announcesDeletion(time.Duration(c.pauseLeft.Load())) {
		if !natsio.Sleep(ctx, deletionPollInterval) {
			return context.Cause(ctx)
		}

		err := natsio.Retry(ctx, c.q.NC, func(ctx context.Context) error {
			_, err := c.fetchInfo(ctx)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// isVacant reports whether the node of a consumer is neither a member, nor joining, nor pulling from it.
func isVacant(info *jetstream.ConsumerInfo, r kvregistry.Record) bool {
	hasEndedSince := !r.Ended.Before(info.Created.Truncate(time.Millisecond))
	mayBeJoining := isRecent(info) && !hasEndedSince
	return !r.IsPresent && !mayBeJoining && info.NumWaiting == 0
}

func isRecent(info *jetstream.ConsumerInfo) bool {
	return info.TimeStamp.Sub(info.Created) < joinAllowance
}

func hasBacklog(info *jetstream.ConsumerInfo) bool {
	return info.NumPending > 0 || info.NumAckPending > 0
}

// expiresSoon recognizes the consumer of an anonymous node even after the node's record has expired.
func expiresSoon(info *jetstream.ConsumerInfo) bool {
	return info.Config.InactiveThreshold <= anonymousConsumerTTL
}

// hasSparedMail reports whether a named node, which may return, has handled mail whose IDs are still needed.
func (c peerConsumer) hasSparedMail(ctx context.Context, info *jetstream.ConsumerInfo) (bool, error) {
	if c.base != msgstore.Mail || expiresSoon(info) {
		return false, nil
	}
	spared, err := c.q.mailboxConsumer(c.node).findSpared(ctx, info)
	return spared <= info.AckFloor.Stream, err
}

// purgeHandledMail reports whether the stream is free of mail that the node has handled, which a new consumer would deliver
// again. It cannot purge the mail that has overtaken an unfinished message.
func (c peerConsumer) purgeHandledMail(ctx context.Context, info *jetstream.ConsumerInfo) (isClean bool, err error) {
	if c.base != msgstore.Mail || info.Delivered.Consumer == 0 {
		return true, nil
	}
	mailbox := c.q.mailboxConsumer(c.node)
	if err := mailbox.purgeToAckFloor(ctx, info); err != nil {
		return false, err
	}

	delivered := 0
	for m, err := range read.All(ctx, c.q.NC, c.stream, read.Query{Seq: 1, NextBySubj: mailbox.config.FilterSubjects[0]}) {
		if err != nil {
			return false, err
		}
		if m.Seq > info.Delivered.Stream {
			break
		}
		delivered++
		if delivered > info.NumAckPending {
			return false, nil
		}
	}
	return true, nil
}
