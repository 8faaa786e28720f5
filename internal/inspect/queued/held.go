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
	// Drop lists messages that the node must discard unless they have started.
	Drop []uint64 `json:"drop,omitempty"`
}

// Held is the state of a message on a node.
type Held struct {
	// Waiting means that the handler has not started, because the kind is paused or has no free slot.
	Waiting bool `json:"waiting,omitempty"`
	// TooLate means that the request has named the message in Drop, but its handler had started.
	TooLate bool `json:"too_late,omitempty"`
	// Returning means that the node is handing the message back, which may store it anew.
	Returning bool `json:"returning,omitempty"`
	// BackedUp means that the message was acknowledged, and a copy in LATER has taken its place.
	BackedUp bool `json:"backed_up,omitempty"`
}

// addressHolders returns the nodes that can hold the messages of a work queue or mailbox, and the request that selects them.
func (s *scan) addressHolders(name queueName) (ids []string, request HeldRequest) {
	if name.family == wire.WorkQueue {
		return s.Handlers(name.part), HeldRequest{Kind: name.part}
	}
	return []string{name.part}, HeldRequest{}
}

// askHeld returns the messages of a work queue or mailbox that are on a node. complete is false if a node that may have
// some did not answer.
func (s *scan) askHeld(ctx context.Context, name queueName) (held map[uint64]Held, complete bool, err error) {
	ids, request := s.addressHolders(name)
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

// releaseLater records a dropped message that a node may hold.
func (s *scan) releaseLater(name queueName, seq uint64) {
	if s.release == nil {
		s.release = map[queueName][]uint64{}
	}
	s.release[name] = append(s.release[name], seq)
}

// releaseHeld tells the nodes to discard the dropped messages that they hold. It comes last, because a node then pulls
// the next messages, which the scan would miss while they are in transit.
func (s *scan) releaseHeld(ctx context.Context) error {
	var problems []error
	for name, seqs := range s.release {
		ids, request := s.addressHolders(name)
		if len(ids) == 0 {
			continue
		}
		request.Drop = seqs
		question, _ := json.Marshal(request)
		answers, silent, failure := s.Ask(context.WithoutCancel(ctx), ids, HeldKind, question)
		if name.family == wire.WorkQueue { // The drops of a mailbox include messages that were never counted.
			s.tooLate += countTooLate(answers)
		}
		for _, node := range ids {
			if err := errors.Join(failure, silent[node]); err != nil && !errors.Is(err, outcome.ErrNoMember) {
				problems = append(problems, fmt.Errorf("node %s may still run dropped messages that it has received: %w", node, err))
			}
		}
	}
	return errors.Join(problems...)
}

func countTooLate(answers map[string][]byte) (n int) {
	for _, answer := range answers {
		var held map[uint64]Held
		_ = json.Unmarshal(answer, &held) // An invalid answer names no message.
		for _, h := range held {
			if h.TooLate {
				n++
			}
		}
	}
	return n
}
