package jobspace

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// A full bucket removes finished jobs, and grows only for accepted ones. No fixed reserve covers every step and result,
// and a large one would refuse new jobs while the bucket still has space.

const (
	// minFreed keeps a series of refused writes from making room one record at a time.
	minFreed = 4 << 10
	// remedyDelay is the time until a remedy that has failed is tried again.
	remedyDelay = 10 * time.Second
)

// Write calls publish, which stores an entry whose body has size bytes. While NATS refuses it as full, Write makes room
// and calls publish again, unless ctx is from [Space.Admit]. If nothing helps, the error wraps ErrFull, and a later call
// may succeed, because finished jobs become removable after two minutes.
func (s *Space) Write(ctx context.Context, size int, publish func() error) error {
	stored := int64(size) + entryOverhead
	for begin := time.Now(); ; {
		err := publish()
		if err == nil {
			s.CountWrite(size)
		}
		if !natsio.IsFull(err) {
			return err
		}
		s.update(func() { s.ledger.measured = time.Time{} })
		waited := time.Since(begin)
		if ctx.Value(newJobKey{}) != nil || waited > 2*maxWait || !s.makeRoom(ctx, err, stored, waited < maxWait) {
			return s.explainRefusal(err)
		}
	}
}

// makeRoom applies the mildest remedy that is left after a refusal, and reports whether another attempt is worthwhile.
// If mayWait is false, it skips the remedies that can take long.
func (s *Space) makeRoom(ctx context.Context, refusal error, size int64, mayWait bool) bool {
	isBucketFull := !natsio.IsAccountOrServerFull(refusal)
	if !isBucketFull && s.releaseBallast(ctx) {
		return true
	}
	u, err := s.measure(ctx)
	if err != nil || u.lastSeq == 0 {
		return false
	}
	if !isBucketFull {
		return mayWait && s.sweeper.runRound(ctx, u, size+minFreed)
	}
	lack := u.bytes + size - u.capacity
	switch {
	case mayWait && lack <= 0: // A replicated stream also counts the writes that are in flight.
		return natsio.Sleep(ctx, settleDelay)
	case mayWait && lack <= u.bytes && s.sweeper.runRound(ctx, u, max(u.excess(), lack+minFreed)):
		return true
	}
	return s.raiseLimit(ctx, u) || s.sweeper.removeSegments(ctx, u, max(lack, 0)+minFreed)
}

// raiseLimit lets accepted jobs exceed the limit of the bucket, and reports whether it has more capacity than u. No
// reserve can be large enough for all steps and results, and an earlier release leaves none at all.
//
// The limit is raised once and never lowered, because NATS discards the records that exceed a new limit.
func (s *Space) raiseLimit(ctx context.Context, u usage) bool {
	if s.cfg.NoProvision || u.capacity > u.limit {
		return false
	}
	raised, _ := s.raises.Do(ctx, struct{}{}, func() (raised bool, _ error) {
		var failed time.Time
		if s.update(func() { failed = s.raiseFailed }); time.Since(failed) < remedyDelay {
			return false, nil
		}
		if raised = s.updateLimit(ctx, u); !raised && ctx.Err() == nil {
			s.update(func() { s.raiseFailed = time.Now() })
		}
		return raised, ctx.Err()
	})
	return raised
}

func (s *Space) updateLimit(ctx context.Context, u usage) bool {
	js, err := jetstream.New(s.cfg.NC)
	if err != nil || !s.bucket.mayRequest(ctx, "$JS.API.STREAM.UPDATE."+s.bucket.name()) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	for _, raised := range raisedLimits(u.limit) {
		info, err := read.CurrentInfo(ctx, js, s.bucket.name())
		if err != nil {
			return false
		}
		if info.Config.MaxBytes != u.limit { // Somebody else has changed it, or another limit was reached.
			return info.Config.MaxMsgs <= 0
		}

		isRaised, err := provision.Raise(ctx, js, s.cfg.Cluster, info, wire.JobLimitMetadata, raised)
		if errors.Is(err, outcome.ErrWouldDiscard) {
			s.cfg.Log.Warn("the jobs bucket is full, and its size limit cannot be raised safely", "err", err)
			return false
		}
		if isRaised {
			s.cfg.Log.Warn("the jobs bucket is full, so its size limit was raised for accepted jobs to finish; "+
				"the old limit still applies to new jobs until you set one with `catga streams set jobs --max-bytes`",
				"stream", s.bucket.name(), "limit", u.limit, "raised", raised)
		}
		if err == nil {
			return true
		}
	}
	return false
}
