package queued

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// HeldKind is the kind of the internal call that asks a node for the messages that were delivered to it. The request is
// a [HeldRequest], and the reply maps stream sequences to [Held].
const HeldKind = "-held"

// HeldRequest selects the messages of a work queue or, if Kind is empty, of the node's mailbox.
type HeldRequest struct {
	Kind string `json:"kind,omitempty"`
	// Drop lists mailbox messages that the node must discard unless they have started.
	Drop []uint64 `json:"drop,omitempty"`
}

// Held is the state of a message on a node.
type Held struct {
	// Waiting means that the handler has not started, because the kind is paused or has no free slot.
	Waiting bool `json:"waiting,omitempty"`
	// BackedUp means that the message was acknowledged, and a copy in LATER has taken its place.
	BackedUp bool `json:"backed_up,omitempty"`
}

// askHeld returns the messages of a work queue or mailbox that are on a node. complete is false if a node that may have
// some did not answer.
func (s *scan) askHeld(ctx context.Context, name queueName) (held map[uint64]Held, complete bool, err error) {
	ids, request := []string{name.part}, HeldRequest{}
	if name.family == wire.WorkQueue {
		ids, request = s.Handlers(name.part), HeldRequest{Kind: name.part}
	}
	if len(ids) == 0 {
		return nil, true, nil
	}
	question, _ := json.Marshal(request) // A HeldRequest always encodes.
	answers, silent, err := s.Ask(ctx, ids, HeldKind, question)
	held, complete = map[uint64]Held{}, true
	for _, err := range silent {
		complete = complete && errors.Is(err, outcome.ErrNoMember)
	}
	for _, answer := range answers {
		complete = json.Unmarshal(answer, &held) == nil && complete
	}
	return held, complete, err
}

func countUnacknowledged(held map[uint64]Held) (n int) {
	for _, h := range held {
		if !h.BackedUp {
			n++
		}
	}
	return n
}

// releaseLater records a dropped mailbox message that its node may hold.
func (s *scan) releaseLater(node string, seq uint64) {
	if s.release == nil {
		s.release = map[string][]uint64{}
	}
	s.release[node] = append(s.release[node], seq)
}

// releaseHeld tells the nodes to discard the dropped messages that they hold. It comes last, because a node then pulls
// the next messages, which the scan would miss while they are in transit.
func (s *scan) releaseHeld(ctx context.Context) error {
	var problems []error
	for node, seqs := range s.release {
		question, _ := json.Marshal(HeldRequest{Drop: seqs})
		_, silent, err := s.Ask(context.WithoutCancel(ctx), []string{node}, HeldKind, question)
		if err := errors.Join(err, silent[node]); err != nil && !errors.Is(err, outcome.ErrNoMember) {
			problems = append(problems, fmt.Errorf("node %s may still run dropped messages that it has received: %w", node, err))
		}
	}
	return errors.Join(problems...)
}
