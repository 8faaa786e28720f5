package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing"
)

const (
	// maxIDBytes is the size limit of a message's headers, in which the ID and the key of a job travel.
	maxIDBytes = 64 << 10
	// withdrawTimeout is how long a start whose message was refused tries to remove its record.
	withdrawTimeout = time.Second
)

// Start enqueues m as a job with the given ID, which can be any single line of text without leading or trailing spaces.
//
// Start is idempotent: if a job with this ID has the same message and key, it changes nothing and returns nil, so it is
// safe to call again after an error. If that job has another message or key, the new one does not run, and the error wraps
// [cluster.ErrDuplicate]. Two repeats return nil whatever their message is: that of a handler whose durable message is
// retried or redelivered, if it passes its context, and that of a workflow for its own child. A job of another kind is always an error.
//
// To get ErrDuplicate for any existing job, pass [FailIfExists]. To rerun a failed job, call [Retry] or pass
// [ReplaceFailed]. For an ID that can always be started again, pass [Coalesce] or [Reusable]. These three options compare
// no messages. They may differ from those of earlier calls: without the last two, the latest run of an ID counts as its job.
//
// The target and options are those of [cluster.Node.Send], except that a job runs on one node: the target must be
// [cluster.Any], [cluster.Lane], [cluster.Key] or [cluster.To].
//
// If ctx belongs to a job handler, the new job is a child of that job: see [AwaitJobs] and [CancelWithChildren]. It
// replaces a finished child that an earlier job with the parent's ID, or an earlier continuation, has left behind.
//
// The error wraps [cluster.ErrNotDelivered] if the call has created no job, or [cluster.ErrUnknown] if the job may exist,
// along with the reason, such as [cluster.ErrFull]. After ErrUnknown, call Start again with the same ID and message.
// Without that, a job that exists still runs if m is an [InputKeeper], or has at most 32 KiB while the bucket of jobs is
// mostly empty. Otherwise it may fail with an error that says so.
func Start(
	ctx context.Context, n *cluster.Node, id string, to cluster.Target, m cluster.Message, opts ...cluster.SendOption,
) error {
	req, err := newStartRequest(ctx, id, to, m, opts)
	if err == nil {
		err = storeOf(n).start(ctx, req)
	}
	return opError("start", withOutcome(outcome.NotDelivered, err))
}

// start starts one job for Start or StartBatch.
func (s *store) start(ctx context.Context, req *startRequest) error {
	if req.mode == "" {
		return req.explainResult(s.startJob(ctx, req))
	}
	return req.explainResult(s.startInSeries(ctx, req))
}

// explainResult returns what the caller is told about the result of a start.
func (req *startRequest) explainResult(err error) error {
	switch {
	case errors.Is(err, errOtherMessage):
		return fmt.Errorf("%w; use a new ID for new work, or ignore this error if the first message may stand: %w", err, cluster.ErrDuplicate)
	case !errors.Is(err, jobrecord.ErrExists):
		return withOutcome(outcome.NotDelivered, err)
	case req.event.Expected:
		return fmt.Errorf("job %.200s exists: %w", req.event.ID, cluster.ErrDuplicate)
	}
	return nil
}

// FailIfExists is an option for [Start] that makes it return [cluster.ErrDuplicate], whose HTTP status is 409, instead
// of nil if the job exists. With [Reusable], that is the case while a run is unfinished. Of several concurrent calls,
// exactly one gets nil. A call that is repeated after [cluster.ErrUnknown] can find the job of the first one.
//
// The option cannot be combined with [Coalesce], and operations other than Start and [StartBatch] reject it.
func FailIfExists() cluster.SendOption {
	return failIfExistsOption{cluster.Header(wire.HeaderStartOnly, "fail if exists")}
}

type failIfExistsOption struct{ cluster.SendOption }

// startRequest holds the validated arguments of a start.
type startRequest struct {
	event   jobrecord.Start // without the input and the delay, which follow from the encoded message
	to      cluster.Target
	message cluster.Message
	opts    []cluster.SendOption // those that a send accepts
	mode    seriesMode
}

func newStartRequest(
	ctx context.Context, id string, to cluster.Target, m cluster.Message, opts []cluster.SendOption,
) (*startRequest, error) {
	if id == "" {
		return nil, outcome.Invalid(errors.New("the ID is empty: use a unique ID such as rand.Text()"))
	}
	if isNilMessage(m) {
		return nil, outcome.Invalid(errors.New("the message is nil"))
	}
	// The record and the digest copy these, so what the send would refuse for its length is refused first.
	key := routing.KeyOf(to)
	if size := len(id) + len(key); size > maxIDBytes {
		return nil, fmt.Errorf("%w: the ID and the key have %d bytes, and the limit is %d", cluster.ErrTooLarge, size, maxIDBytes)
	}
	if kind := m.Kind(); len(kind) > wire.MaxKind {
		return nil, outcome.Invalid(fmt.Errorf("%w: %w", cluster.ErrNoHandler, wire.CheckKind(kind)))
	}
	if _, many := to.(cluster.Many); many {
		return nil, errors.New("a job runs on one node: use the target Any, Lane, Key or To")
	}
	req := &startRequest{
		event:   jobrecord.Start{ID: id, Kind: m.Kind(), Incarnation: newIncarnation(), Key: key, Digest: digestMessage(m, key)},
		to:      to,
		message: m,
	}
	req.event.KeepsInput = isInputKeeper(reflect.TypeOf(m))
	req.event.StartedBy = originOf(ctx)
	for _, o := range opts {
		if err := req.addOption(o); err != nil {
			return nil, err
		}
	}
	if req.event.Expected && req.mode == modeCoalesce {
		return nil, outcome.Invalid(errors.New("FailIfExists cannot be combined with Coalesce, which accepts every start: use Reusable"))
	}
	if req.event.ReplacesFailed && req.mode != "" {
		return nil, outcome.Invalid(errors.New("ReplaceFailed cannot be combined with Coalesce or Reusable, which also rerun a successful job"))
	}
	return req, nil
}

func (req *startRequest) addOption(option cluster.SendOption) (err error) {
	switch o := option.(type) {
	case seriesOption:
		req.mode = o.mode
		return nil
	case failIfExistsOption:
		req.event.Expected = true
		return nil
	case replaceFailedOption:
		req.event.ReplacesFailed = true
		return nil
	case labelOption:
		req.event.Labels, err = addLabel(req.event.Labels, o.name, o.value)
	}
	req.opts = append(req.opts, option)
	return err
}

func newIncarnation() string { return rand.Text()[:jobrecord.IncarnationLength] }

// withMessage completes the event of a start.
func (s *store) withMessage(e jobrecord.Start, m jobrecord.Message) jobrecord.Start {
	e.Input = jobrecord.InputOf(m)
	e.Delay = m.After
	if !m.At.IsZero() {
		e.Delay = max(m.At.Sub(clock.Of(s.node.Conn()).Now()), time.Nanosecond) // The message is a delayed one even if it is due.
	}
	return e
}

// startJob implements Start for a plain job. It returns jobrecord.ErrExists for a repeated start.
func (s *store) startJob(ctx context.Context, req *startRequest) error {
	p, err := s.prepareStart(ctx, req)
	if err != nil {
		return err
	}
	return p.finish(s.createAndSend(p.ctx, p.event, p.message))
}

// preparedStart is the start of a plain job before its record and its message are stored.
type preparedStart struct {
	store   *store
	ctx     context.Context // as Config.Sending has returned it
	event   jobrecord.Start
	input   cluster.Message // as the caller has passed it
	message jobrecord.Message
	parent  *run // nil unless the job becomes a child
	endSend func(error)
}

// prepareStart returns a start that the caller has to finish, or else the result of startJob.
func (s *store) prepareStart(ctx context.Context, req *startRequest) (*preparedStart, error) {
	e := req.event
	parent := currentRun(ctx, s.node)
	if o, awaited, _ := parent.findOutcome(e.ID); awaited {
		return nil, parent.outcomes.checkAwaitedID(e, o)
	}
	switch {
	case parent == nil:
	case parent.control.currentPhase() == phaseReplay && parent.checkpoints.hasChild(e.ID):
		return nil, jobrecord.ErrExists
	case parent.control.currentPhase() == phaseExecute:
		parent = nil // A job that an undo starts must not be canceled with the children.
	default:
		if err := parent.prepareChild(ctx); err != nil {
			return nil, err
		}
		parent.adoptChild(&e)
	}
	sending, m, endSend, err := s.prepareSend(ctx, req.to, req.message, append(slices.Clip(req.opts), cluster.ID(e.ID)))
	if err == nil {
		return &preparedStart{
			store: s, ctx: sending, event: s.withMessage(e, m), input: req.message, message: m, parent: parent, endSend: endSend,
		}, nil
	}
	// An existing job does not depend on the target or the options of a repeat, or on space in a lane.
	j, result := s.findRepeated(ctx, e)
	if result == nil {
		return nil, err
	}
	repeated := preparedStart{store: s, ctx: ctx, event: e, input: req.message, parent: parent, endSend: func(error) {}}
	return nil, repeated.finish(j, result)
}

// finish takes the record under the job's ID and the result of the start, which it returns.
func (p *preparedStart) finish(j record, result error) error {
	p.endSend(outcome.Ignore(result, jobrecord.ErrExists)) // For tracing, the send has not failed.
	if p.parent != nil && (errors.Is(result, cluster.ErrUnknown) || j.IsChildOf(p.event.Parent, p.event.ParentIncarnation)) {
		p.parent.checkpoints.addChild(p.event.ID, p.parent.now())
	}

	// A workflow that resumes repeats the starts before its wait, although the awaited job may have been replaced since.
	isResuming := p.parent != nil && p.parent.outcomes.hasBegunToAwait(p.event.ID)
	mayConflict := errors.Is(result, jobrecord.ErrExists) && !isResuming
	if mayConflict && isNewWork(p.ctx, &j, p.event) && !p.hasInputOf(&j) {
		return refuseOtherMessage(p.event.ID)
	}
	return result
}

// findRepeated is for a start whose message was rejected. It returns the refusal of the ID, or nil if that is free.
func (s *store) findRepeated(ctx context.Context, e jobrecord.Start) (record, error) {
	if ctx.Err() != nil {
		return record{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	j, err := s.records.Read(ctx, e.ID)
	if err == nil {
		j, err = s.readHolder(ctx, &j, e.Kind)
	}
	if err != nil {
		return record{}, nil
	}
	if _, refusal := jobrecord.Apply(&j, e, s.now()); !errors.Is(refusal, jobrecord.ErrExists) {
		return record{}, outcome.Ignore(refusal, jobrecord.ErrNotStopped)
	}
	switch err := s.repeatStart(ctx, &j, e); {
	case err == nil:
		return j, jobrecord.ErrExists
	case errors.Is(err, cluster.ErrUnknown) && !errors.Is(err, ErrNotFound):
		return j, err
	}
	return record{}, nil
}

// createAndSend stores a job and then its message, so that a full bucket refuses the job before anything can run. If
// the message is left unsent, the reconciler sends it.
func (s *store) createAndSend(ctx context.Context, e jobrecord.Start, m jobrecord.Message) (record, error) {
	for {
		j, err := s.createRecord(ctx, e)
		if errors.Is(err, jobrecord.ErrNotStopped) {
			if _, err = s.awaitLastRun(ctx, cmp.Or(j.ID, e.ID)); err == nil {
				continue
			}
		}
		if errors.Is(err, jobrecord.ErrExists) {
			switch err := s.repeatStart(ctx, &j, e); {
			case errors.Is(err, ErrNotFound):
				continue // The first start has withdrawn the job.
			case err != nil:
				return j, err
			}
			return j, jobrecord.ErrExists
		}
		if err != nil {
			return record{}, err
		}
		j.Stamp(&m)
		j.ShortenDelay(&m, s.now())
		return s.settleSend(ctx, j, s.router.SendPrepared(ctx, m))
	}
}

// settleSend returns the outcome of a start that has stored the record j, given the result of sending its message.
func (s *store) settleSend(ctx context.Context, j record, err error) (record, error) {
	switch {
	case err == nil, errors.Is(err, cluster.ErrDuplicate): // A repeated start or the reconciler was faster.
		return j, nil
	case errors.Is(err, cluster.ErrNotDelivered):
		return s.withdrawJob(ctx, j, err)
	}
	return j, err
}

// createRecord stores the first record of a job. If the ID is taken, it returns its holder and the refusal.
func (s *store) createRecord(ctx context.Context, e jobrecord.Start) (record, error) {
	s.expireInTest(ctx, e.ID)
	c, first := s.records.TryUpdate(ctx, record{ID: e.ID}, e) // Most IDs are new, so the first attempt saves the read.
	// A full account refuses a write before it compares revisions.
	if !errors.Is(first, jobstore.ErrConflict) && !errors.Is(first, cluster.ErrFull) {
		return c.After, first
	}

	for {
		j, err := s.tryUsedID(ctx, e)
		if errors.Is(err, jobstore.ErrConflict) {
			continue
		}
		if err != nil && j.State == "" && errors.Is(first, cluster.ErrUnknown) {
			return j, first // The ID is still free, so a leader that awaits its quorum can yet store the first attempt.
		}
		if e.KeepsInput && j.State != "" && j.Notes.Incarnation != e.Incarnation && !errors.Is(err, cluster.ErrUnknown) {
			s.records.RemoveUnusedInput(ctx, e)
		}
		return j, err
	}
}

// tryUsedID is one attempt of createRecord for an ID that may have a record.
func (s *store) tryUsedID(ctx context.Context, e jobrecord.Start) (record, error) {
	stored, err := s.records.Read(ctx, e.ID)
	if err == nil {
		stored, err = s.records.HideIfAbandoned(ctx, stored)
	}
	if err != nil {
		return record{}, outcome.Unknown(err) // The conflict may be with this start's own write.
	}
	if stored.State != "" && stored.Notes.Incarnation == e.Incarnation && !e.Outbox {
		return stored, nil // The reply to the write was lost.
	}
	if stored.IsSeriesOf(e.Kind) {
		return s.trySeriesID(ctx, &stored, e)
	}
	_, refusal := jobrecord.Apply(&stored, e, s.now())
	if errors.Is(refusal, jobrecord.ErrExists) || errors.Is(refusal, jobrecord.ErrNotStopped) && !s.hasStopped(ctx, &stored) {
		return stored, refusal
	}
	return s.replaceJob(ctx, &stored, e, e.Parent)
}

// withdrawJob removes a job whose message was refused, and returns the outcome of its start.
func (s *store) withdrawJob(ctx context.Context, j record, refusal error) (record, error) {
	// The end of ctx may be the reason for the refusal.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	switch _, err := s.records.Update(ctx, j.ID, jobrecord.Withdraw{Incarnation: j.Notes.Incarnation}); {
	case err == nil:
		return record{}, refusal
	case errors.Is(err, jobrecord.ErrExists):
		return j, nil
	default:
		//nolint:errorlint // the job stays, so the error must not match ErrNotDelivered
		return j, fmt.Errorf("%w: the job is stored, but its message is not yet (%v): %w", cluster.ErrUnknown, refusal, err)
	}
}

// digestMessage returns a short hash of a message and its key, or "" if the message has no JSON encoding. It does not
// use the node's codec, which need not be deterministic.
func digestMessage(m cluster.Message, key string) string {
	data, err := json.Marshal(m)
	if err != nil {
		return ""
	}
	return digestBytes(append(data, key...))
}

func digestBytes(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}
