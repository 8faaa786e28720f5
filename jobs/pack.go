package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/headers"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/packedjob"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// jobsPerRound is how many jobs SendPacked starts concurrently. It completes one round before the next, so that it
// makes progress under a short deadline.
const jobsPerRound = 64

// Pack validates and encodes a job like [Start], but returns it instead of starting it. The job does not exist until
// [SendPacked] is called. Like [cluster.Node.Pack], Pack works while NATS is unreachable. Do not pass the result to
// [cluster.Node.SendPacked], which would send it as a plain message without first creating the job.
//
// Pack is the building block of a transactional outbox. For a SQL database, use DB.StartJob of package sqltx, whose
// jobs can also be looked up while they are still in the outbox.
func Pack(
	ctx context.Context, n *cluster.Node, id string, to cluster.Target, m cluster.Message, opts ...cluster.SendOption,
) (cluster.Packed, error) {
	mode, opts := cutSeriesOption(opts)
	job, err := store{n}.packJob(ctx, id, to, m, mode, opts)
	if err != nil {
		return cluster.Packed{}, fmt.Errorf("jobs: pack: %w", err)
	}
	head, err := json.Marshal(job)
	if err != nil {
		return cluster.Packed{}, fmt.Errorf("jobs: pack: %w", outcome.NotDelivered(err))
	}
	return cluster.Packed{Subject: job.message.Subject, Data: packedjob.Wrap(hashID(id), head, job.message.Data)}, nil
}

// packedJob is a job that is ready to be started. Its JSON encoding is stored in users' outbox tables.
type packedJob struct {
	Record record     `json:"record"` // for a series, the record of the run
	Digest string     `json:"digest,omitempty"`
	Mode   seriesMode `json:"mode,omitempty"`

	message cluster.Packed
	body    encodedBody // only for Coalesce
}

func (s store) packJob(
	ctx context.Context, id string, to cluster.Target, m cluster.Message, mode seriesMode, opts []cluster.SendOption,
) (*packedJob, error) {
	j, digest, err := s.newRecord(id, to, m, opts)
	if err != nil {
		return nil, outcome.NotDelivered(err)
	}
	if mode != "" {
		if err := headers.CheckStored(nil, id); err != nil { // The suffix of a run would hide a trailing space.
			return nil, outcome.NotDelivered(outcome.Invalid(err))
		}
		j.ID, opts = newRunID(id), append(slices.Clip(opts), cluster.Header(wire.HeaderJobSeries, string(mode)))
	}
	packed, err := s.node.Pack(ctx, to, m, append(slices.Clip(opts), cluster.ID(j.ID))...)
	if err != nil {
		return nil, err
	}
	job := &packedJob{Record: j, Digest: digest, Mode: mode, message: packed[0]}
	if err := job.decodeBody(); err != nil {
		return nil, outcome.NotDelivered(err)
	}
	// A pointer holds up to two bodies in base64, and three IDs in which JSON may spend six bytes on one character.
	if size, limit := len(job.body.Data)+6*len(id), int(s.node.Conn().MaxPayload()/3); mode != "" && limit > 0 && size > limit {
		return nil, outcome.NotDelivered(fmt.Errorf("%w: with Coalesce or Reusable, the body and the ID count as %d "+
			"bytes, and the limit is %d: send a reference to the data instead", cluster.ErrTooLarge, size, limit))
	}
	return job, nil
}

func decodePackedJob(p cluster.Packed) (*packedJob, error) {
	var row struct {
		Job packedJob `json:"job"`
	}
	if err := json.Unmarshal(p.Data, &row); err != nil {
		return nil, err
	}
	row.Job.message = p
	return &row.Job, row.Job.decodeBody()
}

// decodeBody extracts the body from the packed message, if it may replace the body of a waiting run.
func (job *packedJob) decodeBody() error {
	if job.Mode != modeCoalesce {
		return nil
	}
	var m struct {
		Header nats.Header `json:"header"`
		Data   []byte      `json:"data"`
	}
	err := json.Unmarshal(job.message.Data, &m)
	job.body = encodedBody{ContentType: m.Header.Get(wire.HeaderContentType), Data: m.Data}
	return err
}

func (job *packedJob) bodyDigest() string {
	return digestBytes(job.body.Data)
}

// rewriteMessage gives the packed message the ID of the record, the header of a repeated start if again is true, and a
// delay unless that is 0.
func (job *packedJob) rewriteMessage(again bool, delay time.Duration) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(job.message.Data, &fields); err != nil {
		return err
	}
	header := nats.Header{}
	err := json.Unmarshal(fields["header"], &header)
	if err != nil {
		return err
	}
	if again {
		header.Set(wire.HeaderJobAgain, job.Record.resendMark(claimRepeated))
	}
	fields["header"], _ = json.Marshal(header) // Strings can always be encoded.
	fields["id"], _ = json.Marshal(job.Record.ID)
	if delay > 0 {
		fields["after"], _ = json.Marshal(delay)
	}
	job.message.Data, err = json.Marshal(fields)
	return err
}

// SendPacked is like [cluster.Node.SendPacked], but also starts the jobs that [Pack] returned. Jobs and plain messages
// can be mixed, and keep their order. A job whose ID belongs to another kind becomes a dead letter.
//
// After an error, call SendPacked again with the messages that failed. Repeating a start with [Coalesce] or [Reusable]
// can add a run.
func SendPacked(ctx context.Context, n *cluster.Node, ms []cluster.Packed) error {
	if !slices.ContainsFunc(ms, func(m cluster.Packed) bool { return packedjob.Is(m.Data) }) {
		return n.SendPacked(ctx, ms)
	}
	s := store{n}
	entries, err := s.planBatch(ms)
	if err != nil {
		return fmt.Errorf("jobs: send packed: %w", outcome.NotDelivered(err))
	}
	failed := map[string]bool{} // by subject
	for rest := entries; len(rest) > 0; {
		size := 0
		for count := 0; size < len(rest) && count < jobsPerRound; size++ {
			if rest[size].job != nil {
				count++
			}
		}
		if err := s.sendRound(ctx, rest[:size], failed); err != nil {
			return fmt.Errorf("jobs: send packed: %w", err)
		}
		rest = rest[size:]
	}
	if len(failed) == 0 {
		return nil
	}
	errs := make([]error, len(ms))
	for _, e := range entries {
		for _, i := range e.indexes {
			errs[i] = e.err
		}
	}
	return fmt.Errorf("jobs: send packed: %w", &cluster.BatchError{Errors: errs})
}

// batchEntry is a plain message, or all the starts of one job in a batch.
type batchEntry struct {
	indexes []int // in the batch
	message cluster.Packed
	job     *packedJob // nil for a plain message

	send    bool
	pointer record // of the job's series, if the entry adds a run; see enterRun
	err     error
}

// planBatch reduces the starts of each job to one: the last with Coalesce, and otherwise the first.
func (s store) planBatch(ms []cluster.Packed) ([]*batchEntry, error) {
	type identity struct {
		key, kind string
		mode      seriesMode
	}
	entries, starts := make([]*batchEntry, len(ms)), map[identity]*batchEntry{}
	for i, m := range ms {
		e := &batchEntry{indexes: []int{i}, message: m}
		entries[i] = e
		if !packedjob.Is(m.Data) {
			continue
		}
		var err error
		if e.job, err = decodePackedJob(m); err != nil {
			return nil, fmt.Errorf("message %d for %.200s: %w", i, m.Subject, err)
		}
		id := identity{string(m.Data[:packedjob.PrefixLen]), e.job.Record.Kind, e.job.Mode}
		switch earlier := starts[id]; {
		case earlier == nil:
			starts[id] = e
		case id.mode == modeCoalesce:
			entries[earlier.indexes[len(earlier.indexes)-1]] = nil
			e.indexes, starts[id] = append(earlier.indexes, i), e //nolint:gocritic // e takes over the slice
		default:
			s.warnIfReused(&earlier.job.Record, e.job.Digest)
			entries[i], earlier.indexes = nil, append(earlier.indexes, i)
		}
	}
	return slices.DeleteFunc(entries, func(e *batchEntry) bool { return e == nil }), nil
}

var errEarlierFailed = outcome.NotDelivered(errors.New("an earlier message for the same subject has failed"))

// sendRound sends the entries in order, and records the outcome in each. To preserve the order, it sends nothing to a
// subject after a failure. It returns an error only if the messages are rejected as a whole.
func (s store) sendRound(ctx context.Context, entries []*batchEntry, failed map[string]bool) error {
	var requests sync.WaitGroup
	for _, e := range entries {
		if e.send = e.job == nil; !e.send && !failed[e.message.Subject] {
			requests.Go(func() { e.err = withOutcome(outcome.NotDelivered, s.prepareEntry(ctx, e)) })
		}
	}
	requests.Wait()
	var sent []*batchEntry
	var messages []cluster.Packed
	for _, e := range entries {
		switch {
		case e.err != nil || failed[e.message.Subject]:
			e.err, failed[e.message.Subject] = cmp.Or(e.err, errEarlierFailed), true
		case e.send:
			sent, messages = append(sent, e), append(messages, e.message)
		}
	}
	if len(sent) == 0 {
		return nil
	}
	err := s.node.SendPacked(ctx, messages)
	batch, ok := errors.AsType[*cluster.BatchError](err)
	if err != nil && !ok {
		return err
	}
	for i, e := range sent {
		if ok {
			e.err = batch.Errors[i]
		}
		if e.err == nil && e.pointer.isPointer() {
			requests.Go(func() { e.err = withOutcome(outcome.Unknown, s.enterRun(ctx, e.job, e.pointer)) })
		}
	}
	requests.Wait()
	for _, e := range sent {
		if e.err != nil {
			failed[e.message.Subject] = true
		}
	}
	return nil
}

// prepareEntry does the part of a start that precedes its message, and decides whether to send the message.
func (s store) prepareEntry(ctx context.Context, e *batchEntry) (err error) {
	if e.job.Mode == "" {
		e.send, err = s.prepareJob(ctx, e.job)
	} else {
		err = s.prepareRun(ctx, e)
	}
	e.message = e.job.message
	switch { // It is too late to return these errors to the caller that has packed the job.
	case errors.Is(err, errIDInUse):
		e.send = true // The handler makes the message a dead letter.
	case errors.Is(err, errIDReserved):
		s.node.Config().Log.Warn("a committed job is not started", "kind", e.job.Record.Kind, "err", err, risk.Attr())
	default:
		return err
	}
	return nil
}

func (s store) prepareJob(ctx context.Context, job *packedJob) (send bool, err error) {
	delayed := !job.Record.Due.IsZero()
	claim, err := s.claimID(ctx, &job.Record, job.Digest)
	switch {
	case err != nil, claim == claimBegun:
		return false, err
	case job.Record.Reused && !delayed:
		return true, job.rewriteMessage(claim == claimRepeated, reusedDelay)
	case claim == claimRepeated:
		return true, job.rewriteMessage(true, 0)
	}
	return true, nil
}

func (s store) prepareRun(ctx context.Context, e *batchEntry) error {
	if job := e.job; job.Mode == modeCoalesce && len(e.indexes) > 1 {
		// An interrupted call may have started this very run before the other starts were committed.
		job.Record.ID = newRunID(seriesIDOf(job.Record.ID))
		if err := job.rewriteMessage(false, 0); err != nil {
			return err
		}
	}
	p, vacant, err := s.mergeStart(ctx, e.job)
	if vacant {
		e.send, e.pointer = true, p
	}
	return err
}
