package jobspace

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/storage/ballast"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// maxWait limits how long a write waits for a sweep that is making progress.
	maxWait = 10 * time.Second
	// settleDelay is how long to wait for writes that are in flight.
	settleDelay = 5 * time.Millisecond
)

// Config describes the node that a Space belongs to.
type Config struct {
	// NC is the connection of the node.
	NC *nats.Conn
	// Cluster names the bucket.
	Cluster wire.Cluster
	// Node is the ID of the node.
	Node string
	// Log receives the warnings about early removal and a raised limit. It may be nil.
	Log *slog.Logger
	// NoProvision forbids raising the limit of the bucket.
	NoProvision bool
	// BeginWrite, if set, is called before a shrunk record is written. Its result is called with the new revision.
	BeginWrite func(r *jobrecord.Record, now time.Time) (written func(revision uint64))
}

// Space is one node's view of the capacity of the bucket. It is safe for concurrent use. It does not need to be closed.
type Space struct {
	cfg     Config
	bucket  *bucket
	ballast ballast.Ballast
	sweeper sweeper

	// Concurrent callers share these requests.
	measurements     flight.Group[struct{}, usage]
	releases, raises flight.Group[struct{}, bool]

	wake chan struct{} // tells Maintain about a write

	mu              sync.Mutex
	ledger          ledger
	ballastCheck    *ballastCheck // the latest one, or nil
	ballastReleased bool          // whether this node has needed the ballast since
	raiseFailed     time.Time
}

// New returns a Space. It makes no request.
func New(cfg Config) *Space {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.BeginWrite == nil {
		cfg.BeginWrite = func(*jobrecord.Record, time.Time) func(uint64) { return func(uint64) {} }
	}
	b := &bucket{nc: cfg.NC, cluster: cfg.Cluster, beginWrite: cfg.BeginWrite}
	return &Space{
		cfg: cfg, bucket: b, wake: make(chan struct{}, 1), ballast: ballast.Ballast{NC: cfg.NC, Cluster: cfg.Cluster},
		sweeper: sweeper{bucket: b, log: cfg.Log}, ledger: ledger{usage: usage{limit: assumedLimit}},
	}
}

// IsRoomy reports whether most of the bucket is free. It measures the bucket unless that was done recently.
func (s *Space) IsRoomy(ctx context.Context) bool {
	if l := s.snapshot(); l.isExpired(time.Now()) {
		_, _ = s.measure(ctx) // The last measurement is the best guess then.
	}
	return s.snapshot().usage.isRoomy()
}

// Pad appends the space for an outcome to the encoding of r, as trailing white space.
func (s *Space) Pad(r *jobrecord.Record, encoded []byte) []byte {
	return append(encoded, strings.Repeat(" ", padding(r, s.cfg.Node))...)
}

// KeepsInput reports whether a record may be stored with its input. It makes no request.
func (s *Space) KeepsInput(r *jobrecord.Record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ledger.keepsInput(r)
}

// ReadRetention returns how long finished jobs are really kept. It returns zero if the bucket does not exist, or if the
// NATS user may not read it.
func (s *Space) ReadRetention(ctx context.Context) (Retention, error) {
	u, err := s.bucket.readUsage(ctx, 0)
	if err != nil || u.lastSeq == 0 || !s.bucket.mayRequest(ctx, "$JS.API.STREAM.MSG.GET."+s.bucket.name()) {
		return Retention{}, err
	}
	c, _, err := s.bucket.readCursor(ctx)
	if err != nil {
		return Retention{}, err
	}
	return c.retention(u), nil
}

func (s *Space) snapshot() ledger {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ledger
}

func (s *Space) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// newJobKey marks the context of a write that may not use the space of accepted jobs.
type newJobKey struct{}

// Admit calls create, which stores a new job's record of size bytes with the context that it is given, unless accepted
// jobs need the space. In that case the error wraps [outcome.ErrFull]. ctx should have a deadline, because Admit waits
// for NATS. isChild says that a running job has started the new one.
func (s *Space) Admit(ctx context.Context, size int, isChild bool, create func(context.Context) error) error {
	stored := int64(size) + entryOverhead
	if err := s.awaitAdmission(ctx, stored, isChild); err != nil {
		return err
	}
	defer s.update(func() { s.ledger.settled += stored })
	if err := s.restoreBallast(ctx); err != nil {
		return s.explainRefusal(err)
	}
	return create(context.WithValue(ctx, newJobKey{}, true))
}

// AdmitAll is Admit for count records that have size bytes in total. It admits all or none, and never as children.
func (s *Space) AdmitAll(ctx context.Context, count, size int, create func(context.Context) error) error {
	return s.Admit(ctx, size+(count-1)*entryOverhead, false, create)
}

func (s *Space) awaitAdmission(ctx context.Context, size int64, isChild bool) error {
	begin := time.Now()
	for fresh := false; ; fresh = true {
		var answer admission
		s.update(func() { answer = s.ledger.admit(size, isChild, fresh, time.Now()) })
		switch u := s.snapshot().usage; {
		case answer == granted:
			return nil
		case answer == needsSpace:
			// Nothing is removed for a record that would not fit in the empty bucket.
			need := max(u.excess(), size-u.headroom(isChild))
			swept := need <= u.bytes && time.Since(begin) < maxWait && s.sweeper.runRound(ctx, u, need)
			if !swept && (!isChild || !s.raiseLimit(ctx, u)) {
				return s.explainRefusal(outcome.ErrFull)
			}
		case fresh && !natsio.Sleep(ctx, settleDelay):
			return outcome.Ended(ctx)
		}
		if _, err := s.measure(ctx); err != nil {
			return err
		}
	}
}

// explainRefusal adds advice to an error that means "full".
func (s *Space) explainRefusal(err error) error {
	advice := s.bucket.name() + " holds only jobs that are unfinished or must be retained: wait until jobs finish, " +
		"or enlarge it with `catga streams set jobs --max-bytes`"
	if errors.Is(err, outcome.ErrFull) {
		return fmt.Errorf("%w: %s", outcome.ErrFull, advice)
	}
	return natsio.ExplainFull(err, advice)
}

// measure reads the size of the bucket into the ledger, with retries.
func (s *Space) measure(ctx context.Context) (usage, error) {
	u, err := s.measurements.Do(ctx, struct{}{}, func() (usage, error) {
		var before ledger
		s.update(func() {
			before = s.ledger
			s.ledger.largestWaiting = 0
		})

		u, err := s.bucket.readUsage(ctx, before.incoming())
		if err == nil {
			s.update(func() { s.ledger.record(u, before, time.Now()) })
			if !u.isRoomy() && time.Since(before.probed) > measurementLifetime {
				s.probeBacklog(ctx, u)
			}
		}
		return u, err
	})
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", outcome.Ended(ctx), err)
	}
	return u, err
}

// probeBacklog finds out whether the backlog is long. If it meets no job, the last answer stands.
func (s *Space) probeBacklog(ctx context.Context, u usage) {
	m, _, _ := s.bucket.readFirst(ctx, u.backlogProbe())
	r, _ := jobrecord.Decode(m.Data)
	s.update(func() {
		s.ledger.probed = time.Now()
		if r.IsJob() {
			s.ledger.backlogged = r.IsActive()
		}
	})
}

// CountWrite records a stored entry whose body has size bytes, and wakes Maintain if necessary. [Space.Write] calls it.
func (s *Space) CountWrite(size int) {
	var due bool
	s.update(func() {
		s.ledger.written += int64(size) + entryOverhead
		due = s.ledger.isOutdated(time.Now()) || s.ledger.usage.isTight()
	})
	if due {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// Maintain removes finished jobs before [Space.Admit] has to wait for that, until ctx is done. Every node that runs jobs
// calls it, because jobs that are sent as plain messages do not pass through Admit.
// It makes requests only after this node has written.
func (s *Space) Maintain(ctx context.Context) {
	for {
		select {
		case <-s.wake:
			s.sweepIfTight(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (s *Space) sweepIfTight(ctx context.Context) {
	u, err := s.measure(ctx)
	if err != nil || !u.isTight() {
		return
	}
	for err == nil && u.excess() > 0 {
		if !s.sweeper.runRound(ctx, u, u.excess()) {
			natsio.Sleep(ctx, idleDelay)
			return
		}
		u, err = s.measure(ctx)
	}
}
