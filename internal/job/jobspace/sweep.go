package jobspace

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// roundDuration is the time after which a round ends, so that the writes that wait for it can check for space.
	roundDuration = 250 * time.Millisecond
	// claimPollDelay is how often a node checks on the round of another node.
	claimPollDelay = 50 * time.Millisecond
	// idleDelay is the pause of the background sweep when nothing can be removed.
	idleDelay = 250 * time.Millisecond
	// segmentsPerCall limits how many keys one call of removeSegments tries.
	segmentsPerCall = 256
)

// sweeper shrinks and removes entries of the bucket. Nodes take turns by claiming the cursor. The claim only saves work: an
// entry is changed by its sequence, so nodes that sweep concurrently cannot harm a record that has been replaced.
type sweeper struct {
	bucket *bucket
	log    *slog.Logger
	rounds flight.Group[struct{}, bool]

	// These fields belong to the round that is running.
	unsaved *cursor // the progress that a full bucket has refused to store
	stride  uint64  // see bucket.scan

	trims flight.Group[struct{}, bool]

	// These fields belong to the call of removeSegments that is running.
	nextSegment uint64    // where it continues, or 0
	noSegments  time.Time // when it last reached the beginning of the bucket
}

// runRound works towards freeing need bytes of finished jobs for a short time. It reports whether it is worth measuring
// the bucket again, because there is progress on this node or another.
func (s *sweeper) runRound(ctx context.Context, u usage, need int64) bool {
	progress, _ := s.rounds.Do(ctx, struct{}{}, func() (bool, error) {
		progress, err := s.claimAndSweep(ctx, u, need)
		if err != nil && ctx.Err() == nil {
			s.log.Debug("cannot remove finished jobs", "err", err)
		}
		return progress, ctx.Err()
	})
	return progress
}

func (s *sweeper) claimAndSweep(ctx context.Context, u usage, need int64) (progress bool, err error) {
	if !s.bucket.mayRequest(ctx, "$JS.API.DIRECT.GET."+s.bucket.name(), access.DeleteMessage(s.bucket.name())) {
		return false, nil
	}
	c, stored, err := s.bucket.readCursor(ctx)
	switch {
	case err != nil:
		return false, err
	case s.unsaved != nil:
		c = *s.unsaved
	case !c.Claimed && stored.Seq > u.lastSeq: // A round has ended since the measurement, so need is out of date.
		return true, nil
	case c.Claimed && u.now.Sub(stored.Time) < claimLifetime:
		return natsio.Sleep(ctx, claimPollDelay), nil
	}
	c.rewindIfDue(u.now)
	c.Shrinking.rewindIfDue(u.now)
	if hasWork, err := s.hasWork(ctx, &c, u, need); !hasWork {
		return false, err
	}

	c.Claimed = true
	revision := stored.Seq
	if err := s.bucket.writeCursor(ctx, c, &revision); natsio.IsRevisionConflict(err) {
		return natsio.Sleep(ctx, claimPollDelay), nil
	}

	r := round{bucket: s.bucket, stride: &s.stride, cursor: c, usage: u, need: need}
	isCutShort, err := r.run(ctx)
	s.warnOfLoss(c.retention(u), r.cursor.retention(u), u)

	c = r.cursor
	c.Claimed, s.unsaved = false, nil
	if err := s.bucket.writeCursor(ctx, c, &revision); err != nil && !natsio.IsRevisionConflict(err) {
		s.unsaved = &c
	}
	return isCutShort || r.need < need, err
}

// hasWork reports whether a pass would meet an entry that is old enough, so that a round is worth its two writes.
func (s *sweeper) hasWork(ctx context.Context, c *cursor, u usage, need int64) (bool, error) {
	passes := []uint64{c.Shrinking.Next}
	if c.mayForget(u, need) > 0 {
		passes = append(passes, c.Next)
	}
	for _, next := range passes {
		first, found, err := s.bucket.readFirst(ctx, next)
		if err != nil {
			return false, err
		}
		if found && u.now.Sub(first.Time) >= minAge {
			return true, nil
		}
	}
	return false, nil
}

func (s *sweeper) warnOfLoss(before, after Retention, u usage) {
	fix := fmt.Sprint("catga streams set jobs --max-bytes ", 2*u.capacity)
	switch {
	case after.ForgetsIDs() && !before.ForgetsIDs():
		s.log.Warn("the jobs bucket is nearly full, so the oldest finished jobs are removed early, "+
			"and their IDs can be started again: enlarge the bucket to keep them for 24 hours",
			"retention", after.OfIDs.Round(time.Second), "fix", fix, risk.Attr())
	case after.Shortened && !before.Shortened:
		s.log.Warn("the jobs bucket is nearly full, so the results and inputs of the oldest large finished jobs are dropped: "+
			"enlarge the bucket to keep them for 24 hours",
			"retention", after.Effective.Round(time.Second), "fix", fix, risk.Attr())
	}
}

// removeSegments removes about need bytes of the index, newest first, and reports whether it has removed any. It is the
// last resort for a bucket that holds nothing but unfinished jobs and cannot grow.
func (s *sweeper) removeSegments(ctx context.Context, u usage, need int64) bool {
	removed, _ := s.trims.Do(ctx, struct{}{}, func() (bool, error) {
		if time.Since(s.noSegments) < remedyDelay {
			return false, nil
		}
		s.nextSegment = cmp.Or(s.nextSegment, u.lastSeq/wire.JobIndexSpan)
		freed := int64(0)
		for tries := 0; tries < segmentsPerCall && freed < need; tries++ {
			if s.nextSegment <= u.firstSeq/wire.JobIndexSpan {
				s.nextSegment, s.noSegments = 0, time.Now()
				break
			}
			m, found, err := s.bucket.read(ctx, wire.JobIndexKey(s.nextSegment))
			if found {
				err = s.bucket.remove(ctx, classify(m, u.now))
			}
			if err != nil {
				break
			}
			s.nextSegment--
			freed += int64(len(m.Data))
		}
		return freed > 0, ctx.Err()
	})
	return removed
}
