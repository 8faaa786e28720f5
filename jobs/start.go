package jobs

import (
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
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/testhook"
	"github.com/catga/catga-go/internal/wire"
)

// maxIDBytes is the size limit of a message's headers, in which the ID and the key of a job travel.
const maxIDBytes = 64 << 10

// reusedDelay delays the message of a job that has the ID of a deleted one. The server would drop the message as a
// duplicate of the deleted job's, but does not deduplicate delayed ones.
const reusedDelay = time.Millisecond

// starterLength is the number of base32 characters in record.Starter.
const starterLength = 10

// Start enqueues m as a job with the given ID, which can be any single line of text without leading or trailing spaces.
// It is idempotent: if a job with this ID exists, Start returns nil without creating a second one, so it is safe to
// call again after an error. To rerun a failed job, use a new ID or call [Retry]. For an ID that can be started
// again, pass [Coalesce] or [Reusable].
//
// Different work needs a different ID. If the existing job has another message or key, Start logs a warning to
// [cluster.Config.Log]. If it has another kind, Start returns an error.
//
// The target and options are those of [cluster.Node.Send], except that a job runs on one node: the target must be
// [cluster.Any], [cluster.Lane], [cluster.Key] or [cluster.To].
//
// If ctx belongs to a job handler, the new job is a child of that job: see [AwaitJobs] and [CancelWithChildren].
//
// The error wraps [cluster.ErrNotDelivered] or [cluster.ErrUnknown], along with the reason, such as [cluster.ErrFull].
// After ErrUnknown, the node keeps trying to enqueue the job until it is closed. While 1,024 starts on the node are in
// progress or unresolved, further ones wait, unless they use Coalesce or Reusable.
func Start(
	ctx context.Context, n *cluster.Node, id string, to cluster.Target, m cluster.Message, opts ...cluster.SendOption,
) error {
	var err error
	s := store{n}
	if mode, opts := cutSeriesOption(opts); mode == "" {
		err = s.startJob(ctx, id, to, m, opts)
	} else {
		var job *packedJob
		if job, err = s.packJob(ctx, id, to, m, mode, opts); err == nil {
			err = s.startRun(ctx, job)
		}
	}
	if err != nil {
		return fmt.Errorf("jobs: start: %w", err)
	}
	return nil
}

// newRecord validates the arguments of a start, and returns the job's first record and the digest of its message.
func (s store) newRecord(
	id string, to cluster.Target, m cluster.Message, opts []cluster.SendOption,
) (j record, digest string, err error) {
	if id == "" {
		return j, "", outcome.Invalid(errors.New("the ID is empty: use a unique ID such as rand.Text()"))
	}
	if v := reflect.ValueOf(m); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return j, "", outcome.Invalid(errors.New("the message is nil"))
	}
	// The record and the digest copy these, so what the send would refuse for its length is refused first.
	if size := len(id) + len(orderingKey(to)); size > maxIDBytes {
		return j, "", fmt.Errorf("%w: the ID and the key have %d bytes, and the limit is %d", cluster.ErrTooLarge, size, maxIDBytes)
	}
	if kind := m.Kind(); len(kind) > wire.MaxKind {
		return j, "", outcome.Invalid(fmt.Errorf("%w: %w", cluster.ErrNoHandler, wire.CheckKind(kind)))
	}
	if _, many := to.(cluster.Many); many {
		return j, "", errors.New("a job runs on one node: use the target Any, Lane, Key or To")
	}
	j = record{Job: Job{ID: id, Kind: m.Kind(), State: Waiting}, Due: dueTime(opts), Starter: rand.Text()[:starterLength]}
	digest = digestMessage(m, orderingKey(to))
	j.addDigest(digest)
	j.Key, j.Created = orderingKey(to), s.now().UnixMilli()
	err = j.addLabelOptions(opts)
	return j, digest, err
}

// startJob implements Start for a plain job. The record is written before the message, so that a full bucket refuses
// the job before anything can run.
func (s store) startJob(ctx context.Context, id string, to cluster.Target, m cluster.Message, opts []cluster.SendOption) error {
	j, digest, err := s.newRecord(id, to, m, opts)
	if err != nil {
		return outcome.NotDelivered(err)
	}
	parent := currentRun(ctx, s.node)
	if _, awaited := parent.findOutcome(id); awaited {
		return nil // The child may have expired, and must not run again whenever its parent resumes.
	} else if parent != nil {
		j.notes.Parent = parent.id
	}
	release, err := s.acquireStartPermit(ctx)
	if err != nil {
		return outcome.NotDelivered(err)
	}
	var fix repair
	defer func() { s.resolveStart(id, fix, release) }()
	delayed := !j.Due.IsZero()
	claim, err := s.claimID(ctx, &j, digest)
	if err != nil {
		if claim == claimUnconfirmed {
			fix = s.undoStart(&j)
		}
		return outcome.NotDelivered(err)
	}
	if parent != nil && j.notes.Parent == parent.id {
		parent.children.add(id, s.now())
	}
	if claim == claimBegun {
		return nil
	}
	opts = slices.Concat(opts, []cluster.SendOption{cluster.ID(id)})
	if j.Reused && !delayed {
		opts = append(opts, cluster.After(reusedDelay))
	}
	again := append(slices.Clip(opts), cluster.Header(wire.HeaderJobAgain, j.resendMark(claim)))
	if claim == claimRepeated {
		opts = again
	}
	switch err = s.node.Send(ctx, to, m, opts...); {
	case err == nil, errors.Is(err, cluster.ErrDuplicate):
		return nil
	case !errors.Is(err, cluster.ErrNotDelivered):
		fix = s.completeStart(ctx, &j, to, m, again)
	case claim == claimFirst && s.removeRecord(ctx, &j) != nil:
		fix = s.undoStart(&j)
	}
	return err
}

var (
	errIDInUse    = errors.New("is already used")
	errIDReserved = errors.New("reserved by a job that was canceled and deleted")
)

// idClaim says what a start has found under its ID.
type idClaim int

const (
	claimRefused     idClaim = iota // The start has failed and written no record.
	claimUnconfirmed                // The start has failed, but may have written its record.
	claimFirst                      // The record belongs to this start.
	claimRepeated                   // An earlier start has written the record, but perhaps not the message.
	claimBegun                      // The job has run or was canceled, so it needs no message.
)

// claimID stores j, the first record of a job. If the job exists, it replaces j with the stored record.
func (s store) claimID(ctx context.Context, j *record, digest string) (idClaim, error) {
	s.expireInTest(ctx, j.ID)
	for conflicted := false; ; conflicted = true {
		existing, _, err := s.createRecord(ctx, j)
		switch {
		case streams.IsPermanent(err), errors.Is(err, cluster.ErrTooLarge):
			return claimRefused, err
		case err != nil:
			return claimUnconfirmed, err
		case existing.Deleted:
			return claimRefused, outcome.Conflict(fmt.Errorf("ID %.200s is %w: use a new ID", j.ID, errIDReserved))
		case existing.Kind != j.Kind:
			return claimRefused, outcome.Conflict(fmt.Errorf("ID %.200s %w by a job of kind %s", j.ID, errIDInUse, existing.Kind))
		}
		claim := claimRepeated
		if existing.State != Waiting || existing.Attempt > 0 {
			claim = claimBegun
		} else if existing.Starter == j.Starter {
			claim = claimFirst
		}
		if claim == claimRepeated && existing.Starter == "" && conflicted {
			*j = existing // A concurrent start has taken the record over.
			return claim, nil
		}
		if claim == claimRepeated {
			// Clearing Starter stops the first start from removing the record if its own send is refused.
			taken := existing
			taken.Starter = ""
			taken.postponeExpiry(j.Due) // Sending a delayed message again postpones it.
			switch err := s.writeRecord(ctx, &taken); {
			case err == nil:
				existing = taken
			case errors.Is(err, errConflict):
				continue // The record may have been removed.
			case time.Until(j.Due) > retentionDefault:
				return claimRefused, fmt.Errorf("%w: extend the retention of the job: %w", cluster.ErrUnknown, err)
			}
		}
		s.warnIfReused(&existing, digest)
		*j = existing
		return claim, nil
	}
}

// resendMark returns the value of wire.HeaderJobAgain for a message that may be the second one of the job. Unless another
// start can still remove the record, the value is the job's key. The message is then obsolete once the record is gone.
func (j *record) resendMark(claim idClaim) string {
	if claim == claimFirst || j.Starter == "" {
		return hashID(j.ID)
	}
	return "1"
}

// dueTime returns when a message with these options is due, or the zero time if it is not delayed.
func dueTime(opts []cluster.SendOption) time.Time {
	longest := time.Duration(0)
	for _, o := range opts {
		if delayed, ok := o.(interface{ SendDelay() time.Duration }); ok {
			longest = max(longest, delayed.SendDelay())
		}
	}
	return dueAfter(longest)
}

// orderingKey returns the key of a [cluster.Key], and "" for other targets.
func orderingKey(to cluster.Target) string {
	if keyed, ok := to.(interface{ OrderingKey() string }); ok {
		return keyed.OrderingKey()
	}
	return ""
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

func (j *record) addDigest(digest string) {
	if digest != "" && !slices.Contains(j.Digests, digest) {
		j.Digests = append(j.Digests, digest)
	}
}

// warnIfReused logs a warning if the job is known to have another message than the one with this digest. This is not an
// error, because a legitimate repeat can differ in a timestamp.
func (s store) warnIfReused(j *record, digest string) {
	if digest != "" && len(j.Digests) > 0 && !slices.Contains(j.Digests, digest) {
		s.node.Config().Log.Warn(
			"job ID is reused for a different message, which does not become a second job: use a new ID for new work",
			"id", j.ID, "kind", j.Kind, risk.Attr())
	}
}

// expireInTest lets clustertest delete a record whose retention it has skipped, before the job's ID is used again.
func (s store) expireInTest(ctx context.Context, id string) {
	testhook.Of(s.node.Conn()).ExpireMessage(ctx, s.names().Stream(wire.Jobs), s.recordSubject(id))
}
