package jobrecord

import "time"

// A job counts as canceled immediately, but its handler takes time to return. Meanwhile the record holds a lease, which the
// run extends and finally releases. A short run is not in the record, so a job whose message may have been delivered
// gets a brief lease that names no run. That lease is also released once the message is known to be gone.

const (
	// StopLease is how long a canceled run counts as running without extending its lease.
	StopLease = time.Minute
	// UnclaimedLease is how long a run that is not in the record has to discover a cancellation and take over the lease.
	UnclaimedLease = 5 * time.Second
	// dueMargin allows for a message that becomes due while the cancellation is being stored.
	dueMargin = time.Second
)

// beginStopping cancels a job that has no undos.
func (r *Record) beginStopping(now time.Time) {
	run := r.Run
	switch {
	case r.State == Running:
		r.StopsBy = now.Add(StopLease).UTC()
	case r.State == Waiting && !r.NeedsClaim() && !r.Due.After(now.Add(dueMargin)):
		r.StopsBy = now.Add(UnclaimedLease).UTC()
	}
	r.end(Canceled)
	r.Run = run
	r.Step = ""
}

// NeedsClaim reports whether a run that finds this record has to store that it has begun before it calls the handler,
// because a cancellation would not expect it.
func (r *Record) NeedsClaim() bool {
	return r.State != "" && r.State != Waiting || r.IsSuspended() || r.Life.Stale != nil || SeriesIDOf(r.ID) != ""
}

// Linger extends the lease of a run whose job was canceled, and whose handler has not returned.
type Linger struct {
	Run, Incarnation string
	Node             string
	NodeIncarnation  uint64
	// For is at most [StopLease], and ends with the handler's timeout.
	For time.Duration
}

func (e Linger) apply(r *Record, now time.Time) error {
	if !r.mayHaveCanceledRun(e.Run, e.Incarnation) {
		return ErrNoChange
	}
	r.Run = e.Run
	r.Node = e.Node
	r.NodeIncarnation = e.NodeIncarnation
	r.StopsBy = now.Add(e.For).UTC()
	return nil
}

// Release stores that the handler of a canceled job has returned, or that its node is gone.
type Release struct {
	Run, Incarnation string
	// Unlisted says that the run has started children which it could no longer store.
	Unlisted bool
}

func (e Release) apply(r *Record, now time.Time) error {
	if !r.mayHaveCanceledRun(e.Run, e.Incarnation) || r.StopsBy.IsZero() {
		return ErrNoChange
	}
	r.Life.Unlisted = r.Life.Unlisted || e.Unlisted
	r.finishStopping(now)
	return nil
}

func (r *Record) mayHaveCanceledRun(run, incarnation string) bool {
	return r.State == Canceled && !r.IsOtherIncarnation(incarnation) && (r.Run == "" || r.Run == run)
}

func (r *Record) finishStopping(now time.Time) {
	if r.Phase(now) == PhaseStopping && r.IsAwaited() {
		r.Ended = now.UnixMicro()
	}
	r.StopsBy = time.Time{}
	r.Run = ""
}
