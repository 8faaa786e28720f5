package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

// heal waits for the faults to end, restarts what is down, resumes what is paused, and removes the schedules.
func (w *world) heal() {
	w.awaitPending()
	w.joinAll()
	w.awaitPending()
	logf("the faults are over")
	undone := map[string]bool{}
	for _, op := range w.Ops {
		var undo program.Op
		switch op.Do {
		case program.Pause, program.Abort:
			undo = program.Op{Do: program.Resume, Kind: op.Kind}
		case program.Schedule:
			undo = program.Op{Do: program.Unschedule, ID: op.ID}
		default:
			continue
		}
		if !undone[undo.Kind+undo.ID] {
			undone[undo.Kind+undo.ID] = true
			w.insist(undo)
		}
	}
	w.mu.Lock()
	resizes := w.resizeAgain
	w.mu.Unlock()
	for _, op := range resizes {
		w.insist(op)
	}
}

// insist repeats an operation until its outcome is known. The observer may still be reconnecting.
func (w *world) insist(op program.Op) {
	for range 10 {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := w.call(ctx, w.findLive(observer), op)
		cancel()
		if classify(op.Do, err) != unknown {
			return
		}
		sleep(second)
	}
}

const (
	// patience is how long nothing may happen before unfinished work counts as stuck. A job can take two minutes to
	// recover from a crash.
	patience = 150 * second
	// afterglow is how long an idle cluster is watched for runs that should not happen.
	afterglow = 20 * second
	// aftermath replaces it after a fault.
	aftermath = 70 * second
)

// awaitRest waits until nothing is left to do or nothing happens anymore, and leaves the final snapshot in the history.
// It restarts no node unless a timer is far away, because a restart would repair a stuck dispatcher.
func (w *world) awaitRest() {
	const maxRounds = 400
	signaled := map[string]bool{}
	runs := -1
	quietSince := now()
	lastRead := now()
	pause := 2 * second
	for range maxRounds {
		sleep(pause)
		s, err := w.takeSnapshot()
		if err != nil {
			logf("cannot take a snapshot: %v", err)
			if now()-lastRead > patience {
				return
			}
			continue
		}
		lastRead = now()
		pause = min(2*pause, 30*second)
		var isActive, isCalm bool
		w.inspect(func(k *checker) {
			isActive = len(k.runs)+len(k.replays)+len(k.shareRuns) != runs || k.anyRunOrReplay(func(r *run) bool { return r.end == never })
			isCalm = !slices.ContainsFunc(k.faults, func(f fault) bool { return s.begin <= f.to+aftermath })
			runs = len(k.runs) + len(k.replays) + len(k.shareRuns)
		})
		if w.signalWaitingJobs(s, signaled) || isActive {
			quietSince = s.begin
			pause = 4 * second
			continue
		}
		quiet := s.begin - quietSince
		if s.isIdle() {
			if quiet >= aftermath || quiet >= afterglow && isCalm {
				w.recordRest(s)
				return
			}
			continue
		}
		if quiet < patience {
			continue
		}
		switch next := w.findNextTimer(s); {
		case next == forever:
			w.recordRest(s)
			return
		case next > 5*minute:
			w.passTime(next)
			lastRead = now()
			quietSince = now()
		default:
			quietSince = s.begin + next + 30*second - patience
		}
	}
}

func (w *world) recordRest(s snapshot) {
	logf("the cluster is at rest")
	w.mu.Lock()
	defer w.mu.Unlock()
	w.final = s
	w.rested = true
}

func (s snapshot) isIdle() bool {
	return len(s.queued) == 0 && len(s.listUnfinished()) == 0 && len(s.listOpenJobs()) == 0
}

// listOpenJobs returns the jobs that have not ended, sorted by ID.
func (s snapshot) listOpenJobs() (open []jobs.Job) {
	for _, id := range slices.Sorted(maps.Keys(s.listed)) {
		if j := s.listed[id]; !j.State.Ended() {
			open = append(open, j)
		}
	}
	return open
}

// awaitsOpenChild reports whether a job waits for a child that has not ended.
func (s snapshot) awaitsOpenChild(j jobs.Job) bool {
	id, awaits := strings.CutPrefix(j.WaitsFor, "job ")
	child, exists := s.jobs[id]
	return awaits && exists && !child.State.Ended()
}

// signalWaitingJobs sends the signals that jobs wait for, and reports whether there were any. It does not repeat a signal
// that was accepted, which would hide a lost one.
func (w *world) signalWaitingJobs(s snapshot, signaled map[string]bool) (sent bool) {
	for _, j := range s.listOpenJobs() {
		name, waits := strings.CutPrefix(j.WaitsFor, "signal ")
		wait := fmt.Sprint(j.ID, name, j.Changed)
		if !waits || signaled[wait] {
			continue
		}
		w.inspect(func(k *checker) { signaled[wait] = k.wasSignaled(j.ID, name) })
		if !signaled[wait] {
			signaled[wait] = true
			sent = true
			w.perform(program.Op{Do: program.Signal, ID: j.ID, Name: name})
		}
	}
	return sent
}

// findNextTimer returns how long it is until something is due, or forever.
func (w *world) findNextTimer(s snapshot) duration {
	next := forever
	consider := func(due duration) {
		if until := due - now(); until > 0 && until < forever/2 {
			next = min(next, until)
		}
	}
	for _, j := range s.listOpenJobs() {
		if s.awaitsOpenChild(j) { // Its timer only polls.
			continue
		}
		if details, err := jobs.Inspect(context.Background(), w.findLive(observer).node, j.ID); err == nil && !details.Due.IsZero() {
			consider(sinceEpoch(details.Due))
		}
	}
	for _, m := range s.queued {
		if !m.Due.IsZero() {
			consider(sinceEpoch(m.Due))
		}
	}
	w.inspect(func(k *checker) {
		for _, r := range k.runs {
			if r.group != "" { // An event waits out its backoff in the dispatcher.
				consider(r.end.at + r.delay)
			}
		}
	})
	return next
}

// takeSnapshot reads everything that the cluster can say about itself.
func (w *world) takeSnapshot() (s snapshot, err error) {
	w.joinAll()
	p := w.findLive(observer)
	if p == nil {
		return s, errors.New("the observer cannot join")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	defer p.enterMachine()()
	if p.link != nil { // Package clustertest keeps the links of its nodes to itself.
		p.link.SetLatency(nil) // Over a slow link, hundreds of reads would take minutes.
	}
	s.begin = now()
	if err := w.readJobs(ctx, p.node, &s); err != nil {
		return s, err
	}
	if err := w.readTimelines(ctx, p.node, &s); err != nil {
		return s, err
	}
	for m, err := range p.node.Queued().Find(ctx, cluster.QueuedFilter{}) {
		if err != nil {
			return s, err
		}
		s.queued = append(s.queued, m)
	}
	for letter, err := range p.node.DeadLetters().List(ctx, "") {
		if err != nil {
			return s, err
		}
		s.dead = append(s.dead, letter)
	}
	s.end = now()
	s.overview, err = p.node.Overview(ctx)
	return s, err
}

// readTimelines inspects the jobs that were sent a value and have ended.
func (w *world) readTimelines(ctx context.Context, n *cluster.Node, s *snapshot) error {
	s.timelines = map[string][]jobs.Event{}
	for _, op := range w.Ops {
		if op.Do == program.PushOrStart {
			op.ID = op.Name
		}
		sendsValue := op.Do == program.Push || op.Do == program.PushOrStart || op.Do == program.Signal
		if !sendsValue || !s.jobs[op.ID].State.Ended() || s.timelines[op.ID] != nil {
			continue
		}
		details, err := jobs.Inspect(ctx, n, op.ID)
		if err != nil && !errors.Is(err, jobs.ErrNotFound) {
			return err
		}
		s.timelines[op.ID] = details.Timeline
	}
	return nil
}

// readJobs lists all jobs, and gets those that are listed or were started.
func (w *world) readJobs(ctx context.Context, n *cluster.Node, s *snapshot) error {
	s.byState = map[jobs.State][]jobs.Job{}
	for _, state := range []jobs.State{"", jobs.Waiting, jobs.Running, jobs.Done, jobs.Failed, jobs.Canceled} {
		page, err := jobs.List(ctx, n, jobs.Filter{State: state, Limit: 1000})
		if err != nil {
			return err
		}
		s.byState[state] = page.Jobs
	}
	s.listed = map[string]jobs.Job{}
	for _, j := range s.byState[""] {
		s.listed[j.ID] = j
	}
	ids := slices.Collect(maps.Keys(s.listed))
	for _, c := range w.copyHistory().calls {
		if c.Do == program.Start {
			ids = append(ids, c.ID)
		}
	}
	slices.Sort(ids)
	s.jobs = map[string]jobs.Job{}
	for _, id := range slices.Compact(ids) {
		j, err := jobs.Get(ctx, n, id)
		if err == nil {
			s.jobs[id] = j
		} else if !errors.Is(err, jobs.ErrNotFound) {
			return err
		}
	}
	return nil
}
