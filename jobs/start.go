package jobs

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/testhook"
	"github.com/catga/catga-go/internal/wire"
)

// maxIDBytes is the size limit of a message's headers, in which the ID and the key of a job travel.
const maxIDBytes = 64 << 10

// Start enqueues m as a job with the given ID, which can be any single line of text without leading or trailing spaces.
// It is idempotent: if a job with this ID exists, Start returns nil without creating a second one, so it is safe to
// call again after an error. To rerun a failed job, use a new ID or call [Retry].
//
// Different work needs a different ID. If the existing job has another message or key, Start logs a warning to
// [cluster.Config.Log]. If it has another kind, Start returns an error.
//
// The target and options are those of [cluster.Node.Send], except that a job runs on one node: the target must be
// [cluster.Any], [cluster.To] or [cluster.Key].
//
// If ctx belongs to a job handler, the new job is a child of that job: see [AwaitJobs] and [CancelWithChildren].
//
// The error wraps [cluster.ErrNotDelivered] or [cluster.ErrUnknown], along with the reason, such as [cluster.ErrFull].
func Start(
	ctx context.Context, n *cluster.Node, id string, to cluster.Target, m cluster.Message, opts ...cluster.SendOption,
) error {
	refuse := func(reason error) error { return fmt.Errorf("jobs: start: %w: %w", cluster.ErrNotDelivered, reason) }
	if id == "" {
		return refuse(outcome.Invalid(errors.New("the ID is empty: use a unique ID such as rand.Text()")))
	}
	// The record and the digest copy these, so what the send would refuse for its length is refused first.
	if size := len(id) + len(orderingKey(to)); size > maxIDBytes {
		return refuse(fmt.Errorf("%w: the ID and the key have %d bytes, and the limit is %d", cluster.ErrTooLarge, size, maxIDBytes))
	}
	if kind := m.Kind(); len(kind) > wire.MaxKind {
		return refuse(outcome.Invalid(fmt.Errorf("%w: %w", cluster.ErrNoHandler, wire.CheckKind(kind))))
	}
	if _, many := to.(cluster.Many); many {
		return refuse(errors.New("a job runs on one node: use the target Any, To or Key"))
	}
	// The record is written before the message, so that a full bucket refuses the job before anything can run.
	s, j := store{n}, record{Job: Job{ID: id, Kind: m.Kind(), State: Waiting}, Due: dueTime(opts)}
	digest := digestMessage(m, orderingKey(to))
	j.addDigest(digest)
	j.Key, j.Created = orderingKey(to), s.now().UnixMilli()
	if err := j.addLabelOptions(opts); err != nil {
		return refuse(err)
	}
	parent := currentRun(ctx, n)
	if _, awaited := parent.findOutcome(id); awaited {
		return nil // The child may have expired, and must not run again whenever its parent resumes.
	} else if parent != nil {
		j.notes.Parent = parent.id
	}
	s.expireInTest(ctx, id)
	existing, created, err := s.createRecord(ctx, &j)
	switch {
	case err != nil:
		return refuse(err)
	case existing.Deleted:
		return refuse(outcome.Conflict(fmt.Errorf("ID %.200s is reserved by a job that was canceled and deleted: use a new ID", id)))
	case existing.Kind != j.Kind:
		return refuse(outcome.Conflict(fmt.Errorf("ID %.200s is already used by a job of kind %s", id, existing.Kind)))
	}
	s.warnIfReused(&existing, digest)
	if parent != nil && existing.notes.Parent == parent.id {
		parent.children.add(id, s.now())
	}
	if existing.State != Waiting || existing.Attempt > 0 {
		return nil
	}
	opts = slices.Concat(opts, []cluster.SendOption{cluster.ID(id)})
	if existing.Reused && j.Due.IsZero() {
		// The server would drop the message as a duplicate of the deleted job's, but does not deduplicate delayed ones.
		opts = append(opts, cluster.After(time.Millisecond))
	}
	if !created {
		// The creator of the record may have crashed before it stored the message, so the message is sent again. The
		// write advances the revision, which stops the creator from removing the record if its own send is refused.
		if j.Due.After(existing.Due) {
			existing.Due = j.Due // Sending a delayed message again postpones it.
		}
		err := s.writeRecord(ctx, &existing)
		if err != nil && !errors.Is(err, errConflict) && time.Until(j.Due) > retentionDefault {
			return fmt.Errorf("jobs: start: %w: extend the retention of the job: %w", cluster.ErrUnknown, err)
		}
		opts = append(opts, cluster.Header(wire.HeaderJobAgain, "1"))
	}
	err = n.Send(ctx, to, m, opts...)
	switch {
	case err == nil, errors.Is(err, cluster.ErrDuplicate):
		return nil
	case created && errors.Is(err, cluster.ErrNotDelivered):
		s.removeRecord(ctx, &j)
	}
	return fmt.Errorf("jobs: start: %w", err)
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
