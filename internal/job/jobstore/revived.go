package jobstore

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/census"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/timers"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// A record that a crash of NATS has revived reads as if there were no job: see package census.
//
// A wrong census must not cost a job, so it only hides records, and nothing is deleted on its word. A message or a timer
// overrules it: whoever holds a message sees the record of its job, and the next write makes that visible to all again.

const (
	// minRevivedAge spares younger records the lookup. The successor of such a record would still exist.
	minRevivedAge = jobrecord.MinRetention / 2
	// censusLifetime is how long a node reuses a census. It had dropped a revived record minutes before the crash.
	censusLifetime = 10 * time.Second
	// expiryMargin is how long the server gets to remove a record whose retention has passed.
	expiryMargin = 5 * time.Second
)

// StoredCensus is the census with the revision and the timestamp of its entry, which are zero if there is none.
type StoredCensus struct {
	census.Census
	Revision uint64
	Changed  time.Time
}

type cachedCensus struct {
	StoredCensus
	readAt time.Time
}

type censusCache = atomic.Pointer[cachedCensus]

func (s *Store) censusSubject() string { return s.cfg.Cluster.KeySubject(wire.Jobs, wire.JobCensusKey) }

// ReadCensus returns the current census.
func (s *Store) ReadCensus(ctx context.Context) (StoredCensus, error) {
	begin := time.Now()
	m, err := s.ReadEntry(notForUpdate(ctx), s.censusSubject())
	if err != nil {
		return StoredCensus{}, err
	}

	c := StoredCensus{Census: census.Decode(m.Data, m.Seq), Revision: m.Seq, Changed: m.Time}
	s.census.Store(&cachedCensus{c, begin})
	return c, nil
}

// WriteCensus replaces the revision of the census that c has, and advances that. The census never expires, because a
// revived record can have lost its TTL.
func (s *Store) WriteCensus(ctx context.Context, c *StoredCensus) error {
	m := &nats.Msg{Subject: s.censusSubject(), Header: nats.Header{}, Data: c.Encode()}
	return s.WriteEntry(ctx, m, &c.Revision, jobrecord.MaxDelay)
}

// Holder describes the job whose message a caller holds. The caller sees the record of that job whatever the census says,
// and so the records of the jobs that it depends on.
type Holder struct {
	ID string
	// These fields are set once a run has begun. They keep it from seeing the relatives of an earlier job with its ID.
	Incarnation, Identity string
	Continuations         int
}

type holderKey struct{}

// WithHolder returns the context of a caller that holds a message.
func WithHolder(ctx context.Context, h *Holder) context.Context {
	return context.WithValue(ctx, holderKey{}, h)
}

func (h *Holder) dependsOn(j *jobrecord.Record) bool {
	if j.ID == h.ID {
		return true
	}
	if h.Incarnation == "" {
		return false
	}

	isChild := j.Notes.Parent == h.ID && j.Notes.ParentIncarnation == h.Identity && j.Life.ParentRound == h.Continuations
	isAwaited := strings.HasPrefix(j.Notes.Waiters[wire.JobKey(h.ID)], h.Incarnation+"-")
	return isChild || isAwaited
}

// IsRevived reports whether a crash of NATS has brought a record back. It also reports true for a record that has been
// replaced since it was read. It makes no request for a recent record, and otherwise rarely.
func (s *Store) IsRevived(ctx context.Context, j *jobrecord.Record) (bool, error) {
	if !j.IsCounted() {
		return s.hasOutlivedRetention(ctx, j)
	}
	if j.Shelved == "" && s.clock.Since(j.Changed) < minRevivedAge {
		return false, nil
	}
	if h, ok := ctx.Value(holderKey{}).(*Holder); ok && h.dependsOn(j) {
		return false, nil
	}

	if j.Shelved == "" {
		if excluded, err := s.isExcluded(ctx, j.Revision); !excluded {
			return false, err
		}
	}

	if timer := j.Notes.Wait.Timer; timer != "" && j.IsActive() {
		ctx, cancel := WithTimeout(ctx)
		defer cancel()
		exists, err := timers.Exists(ctx, s.cfg.NC, s.cfg.Cluster, timer)
		return !exists && err == nil, err
	}
	return true, nil
}

// isExcluded lets only the current census exclude a revision, because a restore can have undone the one in the cache.
func (s *Store) isExcluded(ctx context.Context, revision uint64) (bool, error) {
	if c := s.census.Load(); c != nil && time.Since(c.readAt) < censusLifetime && !c.Excludes(revision) {
		return false, nil
	}
	c, err := s.ReadCensus(ctx)
	return c.Excludes(revision), err
}

// hasOutlivedRetention recognizes a revived record that the census does not count. Its successor has lasted at least as
// long as its own TTL, so it exists only because the server has forgotten that TTL.
func (s *Store) hasOutlivedRetention(ctx context.Context, j *jobrecord.Record) (bool, error) {
	deadline := j.Expires.Add(expiryMargin)
	if j.Expires.IsZero() || s.clock.Now().Before(deadline) {
		return false, nil
	}

	// The estimate of the server's clock may be wrong.
	hasOutlived := false
	err := s.requestWithRetry(ctx, func(ctx context.Context) error {
		info, err := read.PeekInfo(ctx, s.js, s.stream)
		hasOutlived = err == nil && info.TimeStamp.After(deadline)
		return err
	})
	return hasOutlived, err
}

// HideIfRevived returns j, or the absence of a job if a crash has revived j. That has the revision of j, so that a new
// job can replace it.
func (s *Store) HideIfRevived(ctx context.Context, j jobrecord.Record) (jobrecord.Record, error) {
	for {
		j.Unshelve()
		revived, err := s.IsRevived(ctx, &j)
		if err != nil {
			return jobrecord.Record{}, err
		}
		if !revived {
			return j, nil
		}

		// The census also excludes a record that was replaced after it had been read.
		current, err := s.readStored(ctx, j.ID, &j)
		if err != nil {
			return jobrecord.Record{}, err
		}
		if current.Revision == j.Revision {
			return jobrecord.Record{ID: j.ID, Revision: j.Revision, Changed: j.Changed}, nil
		}
		j = current
	}
}

// HideIfAbandoned returns j, or the absence of a job if j is the pointer of a series whose runs are all gone. A crash can
// revive such a pointer without its TTL, and it must not reserve its ID forever. The census omits pointers, because they
// outlive their runs and would fill it.
func (s *Store) HideIfAbandoned(ctx context.Context, j jobrecord.Record) (jobrecord.Record, error) {
	if !j.IsPointer() || s.clock.Since(j.Changed) < jobrecord.MinRetention || j.Keep.After(s.Now()) {
		return j, nil
	}

	for _, run := range []jobrecord.SeriesRun{j.Series.Current, j.Series.Next} {
		if run.ID == "" {
			continue
		}
		if stored, err := s.Read(notForUpdate(ctx), run.ID); stored.State != "" || err != nil {
			return j, err
		}
	}
	return jobrecord.Record{ID: j.ID, Revision: j.Revision, Changed: j.Changed}, nil
}

// Shelve replaces a revived record with one that earlier releases do not run either, and that has a TTL again.
func (s *Store) Shelve(ctx context.Context, j *jobrecord.Record) error {
	shelved := j.Shelve()
	err := s.writeRecord(ctx, &shelved, j.TTL(s.Now()))
	if errors.Is(err, ErrConflict) {
		return nil
	}
	if err == nil && s.cfg.Log != nil {
		s.cfg.Log.Debug("ignoring the record of a finished job that a crash of NATS has revived", "id", j.ID, "kind", j.Kind)
	}
	return err
}
