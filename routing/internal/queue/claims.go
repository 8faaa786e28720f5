package queue

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// A release must not shorten the deadline of a message that a live node holds. If the consumer lost its leader before the
// extension was stored, the next leader would find the deadline passed, and redeliver the message before anyone could object.
// A release therefore first asks the nodes to claim their messages. The question is a touch request with a reply subject.

const (
	// claimShare is the part of a release's delay during which it waits for claims. A node that answers later, or does not
	// know the question, extends its deadlines in the remaining time.
	claimShare = 6
	claimBytes = 8 // one big-endian stream sequence
)

// collectClaims returns the stream sequences that nodes claim within the given time. A slow release would overwrite the short
// deadlines of a failover that happens during its wait, so it lets them pass and asks again: see postponeRelease.
func (c *consumer) collectClaims(ctx context.Context, wait time.Duration) (map[uint64]bool, error) {
	if isFailover := wait <= releaseDelay/claimShare; isFailover {
		return c.askForClaims(ctx, wait)
	}

	touches, err := c.q.NC.SubscribeSync(c.touchSubject())
	if err != nil {
		return nil, err
	}
	defer func() { _ = touches.Unsubscribe() }() // It fails only if the connection is closed.

	claimed, err := c.askForClaims(ctx, wait)
	if err != nil || !hasSeenRelease(touches) {
		return claimed, err
	}

	natsio.Sleep(ctx, tickInterval)
	return c.askForClaims(ctx, wait)
}

// hasSeenRelease reports whether a subscription has received the touch request that ends a release.
func hasSeenRelease(touches *nats.Subscription) bool {
	for {
		m, err := touches.NextMsg(0)
		if err != nil {
			return false
		}
		if m.Reply == "" && len(m.Data) == 0 {
			return true
		}
	}
}

func (c *consumer) askForClaims(ctx context.Context, wait time.Duration) (map[uint64]bool, error) {
	replies, err := c.q.NC.SubscribeSync(c.q.NC.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = replies.Unsubscribe() }() // It fails only if the connection is closed.

	if err := c.q.NC.PublishRequest(c.touchSubject(), replies.Subject, nil); err != nil {
		return nil, err
	}

	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	claimed := map[uint64]bool{}
	for {
		reply, err := replies.NextMsgWithContext(waiting)
		if err != nil {
			return claimed, ctx.Err()
		}

		for seq := range slices.Chunk(reply.Data, claimBytes) {
			if len(seq) == claimBytes {
				claimed[binary.BigEndian.Uint64(seq)] = true
			}
		}
	}
}

// claimMessages answers the question of askForClaims with as many in-flight messages as fit into one reply.
func (p *puller) claimMessages(question *nats.Msg) {
	if len(p.inFlight) == 0 {
		return
	}

	limit := int(p.q.NC.MaxPayload())
	var claims []byte
	for seq := range p.inFlight {
		if len(claims)+claimBytes <= limit {
			claims = binary.BigEndian.AppendUint64(claims, seq)
		}
	}
	_ = p.q.NC.Publish(question.Reply, claims) // The touch request that follows makes up for a lost reply.
}
