package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// A pushed value that its job cannot decode would block its queue forever. After the retries, it therefore moves to the dead
// letters, as a message of the job's kind that is no job.

const (
	// valueInfix follows the ID of the job in that of such a message.
	valueInfix = "/value-"
	// valueContentType has no codec, so no handler can mistake the value for the input of a job.
	valueContentType = "application/vnd.catga.pushed-value+json"
)

func isSkippedValue(m *cluster.Msg[cluster.Raw]) bool { return m.Header.Get(wire.HeaderJobValue) != "" }

// refuseValue returns the error of the attempt for a value that cannot be decoded. If no retry follows, it makes the value a
// dead letter and skips it instead.
func (s *selection) refuseValue(ctx context.Context, c *candidate) error {
	reason := fmt.Errorf("a value in the queue %.200s cannot be decoded, so push the type that OnPush expects, "+
		"or update the handler: %s", c.key(), c.mismatch)
	if !s.isLast {
		return reason
	}

	if err := s.sendToDeadLetters(ctx, c, reason); err != nil {
		return fmt.Errorf("%w; store it as a dead letter: %w", reason, err)
	}
	return s.skipValue(ctx, c, "it is a dead letter: "+c.mismatch)
}

func (s *selection) sendToDeadLetters(ctx context.Context, c *candidate, reason error) error {
	// The ID names the slot, so that a run which repeats this after a crash is deduplicated.
	slot := fmt.Sprint(s.begin.NewIncarnation, " ", c.decision.Received, " ", c.key())
	opts := []cluster.SendOption{
		cluster.ID(s.id + valueInfix + digestBytes([]byte(slot))), cluster.Header(wire.HeaderJobValue, strconv.Quote(c.name)),
	}
	value := cluster.Raw{Name: s.begin.Kind, ContentType: valueContentType, Data: c.decision.Value}

	ctx, m, endSend, err := s.prepareSend(ctx, cluster.Any(), value, opts)
	if err != nil {
		return err
	}
	markAsDeadLetter(&m, s.begin.Attempt, outcome.OneLine(fmt.Errorf("jobs: %w", reason)))

	err = outcome.Ignore(s.router.SendPrepared(ctx, m), cluster.ErrDuplicate)
	endSend(err)
	return err
}

// skipValue stores that the job has passed over a value, and the reason for its timeline.
func (s *selection) skipValue(ctx context.Context, c *candidate, reason string) error {
	key := fmt.Sprint(skippedPrefix, c.decision.Received-1, " ", c.key())
	taken := &candidate{Case: c.Case, decision: decision{Case: c.id(), Received: c.decision.Received}}
	event := jobrecord.Checkpoint{Type: jobrecord.TypeSkip, Name: c.key(), At: s.now().UnixMilli(), Note: reason}
	return s.saveDecision(ctx, key, taken, event)
}

// pushAgain handles the replay of such a dead letter.
func (s *store) pushAgain(ctx context.Context, m *cluster.Msg[cluster.Raw]) error {
	name, err := strconv.Unquote(m.Header.Get(wire.HeaderJobValue))
	end := strings.LastIndex(m.ID, valueInfix)
	if err != nil || end < 0 {
		return cluster.Permanent(fmt.Errorf("jobs: the header %s is reserved: use another name", wire.HeaderJobValue))
	}

	err = Push(ctx, s.node, m.ID[:end], name, json.RawMessage(m.Body.Data), cluster.Unique(m.ID))
	if errors.Is(err, ErrEnded) || errors.Is(err, ErrNotFound) {
		return cluster.Permanent(fmt.Errorf("%w: read the value from this dead letter, and pass it to PushOrStart", err))
	}
	return err
}
