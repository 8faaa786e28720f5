package queue

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// A release must not shorten the deadline of a message that a live node holds. If the consumer lost its leader before the
// extension was stored, the next leader would find the deadline passed, and redeliver the message before anyone could object.
// A release therefore first asks the nodes to claim their messages. The question is a touch request with a reply subject.

const (
	// claimShare is the part of a release's delay during which it waits for claims. A node that answers later, or does not
	// know the question, extends its deadlines in the remaining time.
	claimShare = 6
	claimBytes = 8 // one big-endian stream sequence

	// claimFeedSize holds a message from each node of a large cluster.
	claimFeedSize = 1024
)

// collectClaims returns the stream sequences that nodes claim within the given time. A slow release would overwrite the short
// deadlines of a failover that happens during its wait, so it lets them pass and asks again: see releasePlan.noteRelease.
func (c *consumer) collectClaims(ctx context.Context, wait time.Duration) (map[uint64]bool, error) {
	if isFailover := wait <= releaseDelay/claimShare; isFailover {
		return c.askForClaims(ctx, wait)
	}

	touches := make(chan *nats.Msg, claimFeedSize)
	unsubscribe, err := c.q.hub.Subscribe(c.q.Subject(wire.Touch.Relative(">")), c.touchSubject(), touches)
	if err != nil {
		return nil, err
	}
	defer unsubscribe()

	claimed, err := c.askForClaims(ctx, wait)
	if err != nil || !hasSeenRelease(touches) {
		return claimed, err
	}

	natsio.Sleep(ctx, tickInterval)
	return c.askForClaims(ctx, wait)
}

// hasSeenRelease reports whether a feed holds the touch request that ends a release.
func hasSeenRelease(touches <-chan *nats.Msg) bool {
	for range len(touches) {
		if m := <-touches; m.Reply == "" && len(m.Data) == 0 {
			return true
		}
	}
	return false
}

// askForClaims receives its replies through the hub, because a node releases all its kinds concurrently, and NATS may limit
// its subscriptions.
func (c *consumer) askForClaims(ctx context.Context, wait time.Duration) (map[uint64]bool, error) {
	replies := make(chan *nats.Msg, claimFeedSize)
	inbox := fmt.Sprint(c.q.claimInbox, ".", c.q.claimRounds.Add(1))
	unsubscribe, err := c.q.hub.Subscribe(c.q.claimInbox+".*", inbox, replies)
	if err != nil {
		return nil, err
	}
	defer unsubscribe()

	if err := c.q.NC.PublishRequest(c.touchSubject(), inbox, nil); err != nil {
		return nil, err
	}

	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	claimed := map[uint64]bool{}
	for {
		select {
		case reply := <-replies:
			if reply.Header.Get("Status") != "" { // The server reports that no node is listening.
				return claimed, nil
			}
			addClaims(claimed, reply.Data)
		case <-waiting.Done():
			return claimed, ctx.Err()
		}
	}
}

func addClaims(claimed map[uint64]bool, reply []byte) {
	for seq := range slices.Chunk(reply, claimBytes) {
		if len(seq) == claimBytes {
			claimed[binary.BigEndian.Uint64(seq)] = true
		}
	}
}

// claimOwnMessages adds the messages that this node holds to claimed. If its handlers saturate the CPU, its own answer to
// askForClaims comes too late, and it would hand its running messages to other nodes.
func (c *consumer) claimOwnMessages(ctx context.Context, claimed map[uint64]bool) error {
	if c.exclusive { // A redelivery returns to this node, which recognizes it.
		return nil
	}

	p := c.q.findPuller(c.base, c.name())
	if p == nil {
		return nil
	}
	return p.callOnLoop(ctx, func() {
		for seq := range p.inFlight.bySeq {
			claimed[seq] = true
		}
	})
}
