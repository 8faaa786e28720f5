package jobs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/nodelocal"
	"github.com/catga/catga-go/internal/wire"
)

// A job is spread over a record, a message, a timer and a dead letter, in four streams without a transaction. The
// reconciler closes every gap that a crash between two of those writes can leave. Of the nodes that handle the same
// kinds as jobs, the one that holds their lock runs it.
//
// It follows the bucket at a distance, so that most records have been replaced before it gets to them, and the index
// lets it skip the finished ones. For each other record it calls examine, which returns when to look again. A write
// gives a record a new sequence, so it drops out of the agenda by itself and is met again at the end of the bucket.

const (
	reconcileInterval = 5 * time.Second
	// reconcileLag is the distance to the end of the bucket, in rounds.
	reconcileLag = int(jobrecord.SettleTime / reconcileInterval)
	// reconcileBudget is how long each of the two halves of a round may work.
	reconcileBudget = 300 * time.Millisecond

	// maxAgenda bounds the reconciler's memory. Beyond it, the latest checks are found again by a search of the bucket,
	// at most once per minRescanInterval.
	maxAgenda         = 1 << 15
	minRescanInterval = 10 * time.Minute
)

// kindTable holds the kinds that a node handles as jobs.
type kindTable struct {
	mu      sync.Mutex
	options map[string]kindOptions
}

// addKind registers a kind. The first one also arranges for the reconciler and the sweep to run once the node has joined.
func (s *store) addKind(kind string, o kindOptions) {
	s.kinds.mu.Lock()
	defer s.kinds.mu.Unlock()
	if s.kinds.options == nil {
		nodelocal.AddTask(s.node, s.runReconciler)
		nodelocal.AddTask(s.node, s.records.Space.Maintain)
	}
	s.kinds.options = jobrecord.WithEntry(s.kinds.options, kind, o)
}

func (s *store) runReconciler(ctx context.Context) {
	s.kinds.mu.Lock()
	kinds := s.kinds.options
	s.kinds.mu.Unlock()
	lock := wire.JobsLock(digestBytes([]byte(strings.Join(slices.Sorted(maps.Keys(kinds)), " "))))
	for natsio.Sleep(ctx, reconcileInterval) {
		err := s.node.Lock(ctx, lock, func(ctx context.Context, _ cluster.Term) error {
			return (&reconciler{store: s, kinds: kinds}).run(ctx)
		})
		if errors.Is(err, natsio.ErrDenied) {
			s.node.Config().Log.Warn("cannot look for jobs that a crash has left without a message", "err", err)
			return
		}
	}
}

// reconciler is the state of one term.
type reconciler struct {
	*store
	kinds map[string]kindOptions

	created    time.Time  // of the bucket
	ends       []uint64   // its last sequence in the recent rounds, oldest first
	unsearched []seqRange // the newest is last
	searched   uint64     // the highest sequence that unsearched has covered
	agenda     []check
	suspects   map[uint64]time.Time // since when the jobs with these revisions seem to have no message
	horizon    time.Time            // from when checks are missing from the agenda, or zero
}

type seqRange struct{ floor, start uint64 }

// check says when to examine the record that has a sequence, if it still exists.
type check struct {
	seq uint64
	at  time.Time
}

// run returns when ctx is done, or if the node lacks a permission.
func (r *reconciler) run(ctx context.Context) error {
	for {
		err := r.runRound(ctx)
		if errors.Is(err, natsio.ErrDenied) {
			return err
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, natsio.ErrMissing) {
			r.node.Config().Log.Debug("cannot reconcile jobs; the next round tries again", "err", err)
		}
		if !natsio.Sleep(ctx, reconcileInterval) {
			return nil
		}
	}
}

func (r *reconciler) runRound(ctx context.Context) error {
	js, err := jetstream.New(r.node.Conn())
	if err != nil {
		return err
	}
	info, err := provision.Describe(ctx, js, r.names().Stream(wire.Jobs))
	if err != nil {
		return err
	}
	r.follow(info)
	x := &examiner{reconciler: r, clockOffset: time.Until(info.TimeStamp), heads: map[queueName]queueHead{}}
	return errors.Join(r.searchNew(ctx, x, &info.State), r.runDueChecks(ctx, x))
}

// follow adds the sequences that have become old enough to the search.
func (r *reconciler) follow(info *jetstream.StreamInfo) {
	last := info.State.LastSeq
	if !info.Created.Equal(r.created) || last < r.searched { // The term is new, or the bucket was replaced.
		*r = reconciler{store: r.store, kinds: r.kinds, created: info.Created, suspects: map[uint64]time.Time{}}
		r.ends = slices.Repeat([]uint64{last}, reconcileLag)
	}
	maps.DeleteFunc(r.suspects, func(_ uint64, since time.Time) bool { return time.Since(since) > maxRecheck })
	if !r.horizon.IsZero() && time.Now().After(r.horizon) && len(r.unsearched) == 0 {
		r.searched = 0
		r.agenda = nil
		r.horizon = time.Time{}
	}
	r.ends = append(r.ends, last)
	if end := r.ends[0]; end > r.searched {
		r.unsearched = append(r.unsearched, seqRange{r.searched + 1, end})
		r.searched = end
	}
	r.ends = r.ends[1:]
}

// searchNew examines the records that it has not seen yet, newest first, as far as its budget allows.
func (r *reconciler) searchNew(ctx context.Context, x *examiner, state *jetstream.StreamState) error {
	for begin := time.Now(); len(r.unsearched) > 0; r.unsearched = r.unsearched[:len(r.unsearched)-1] {
		rest := &r.unsearched[len(r.unsearched)-1]
		q := r.newSearch([]tag{stateTag(Waiting)}, r.isUnsettled)
		q.setRange(max(rest.floor, state.FirstSeq), rest.start, state.LastSeq)
		for !q.isDone() {
			if time.Since(begin) > reconcileBudget && q.position() < q.start {
				return nil
			}
			if err := q.advance(ctx); err != nil {
				return err
			}
			for j := q.takeMatch(); j != nil; j = q.takeMatch() {
				r.schedule(j.Revision, x.examine(ctx, j))
			}
			rest.start = q.position()
		}
	}
	return nil
}

func (r *reconciler) isUnsettled(j *record) bool {
	_, handled := r.kinds[j.Kind]
	return handled && j.IsUnsettled()
}

// runDueChecks examines the records of the agenda whose time has come, as far as its budget allows.
func (r *reconciler) runDueChecks(ctx context.Context, x *examiner) error {
	begin := time.Now()
	q := r.newSearch(nil, r.isUnsettled)
	r.sortAgenda()
	due, _ := slices.BinarySearchFunc(r.agenda, begin, func(c check, t time.Time) int { return cmp.Or(c.at.Compare(t), -1) })
	var again []check
	defer func() {
		for _, c := range again {
			r.schedule(c.seq, time.Until(c.at))
		}
	}()
	for due > 0 && time.Since(begin) < reconcileBudget {
		seqs := make([]uint64, min(due, q.readsPerRound()))
		for i := range seqs {
			seqs[i] = r.agenda[i].seq
		}
		found, err := read.NextEach(ctx, r.node.Conn(), r.names().Stream(wire.Jobs), seqs)
		if err != nil {
			return err
		}
		for i, m := range found {
			if m.Seq != seqs[i] {
				continue
			}
			if j := q.matchMessage(m); j != nil {
				if wait := x.examine(ctx, j); wait > 0 {
					again = append(again, check{m.Seq, time.Now().Add(max(wait, time.Second))})
				}
			}
		}
		r.agenda = r.agenda[len(seqs):]
		due -= len(seqs)
	}
	return nil
}

// schedule adds a check to the agenda, unless wait is not positive.
func (r *reconciler) schedule(seq uint64, wait time.Duration) {
	at := time.Now().Add(wait)
	if wait <= 0 || !r.horizon.IsZero() && at.After(r.horizon) {
		return
	}
	r.agenda = append(r.agenda, check{seq, at})
	if len(r.agenda) < maxAgenda {
		return
	}
	r.sortAgenda()
	missing := r.agenda[maxAgenda/2].at
	if earliest := time.Now().Add(minRescanInterval); missing.Before(earliest) {
		missing = earliest
	}
	if r.horizon.IsZero() || missing.Before(r.horizon) {
		r.horizon = missing
	}
	r.agenda = r.agenda[:maxAgenda/2]
}

func (r *reconciler) sortAgenda() {
	slices.SortFunc(r.agenda, func(a, b check) int { return a.at.Compare(b.at) })
}
