package simulation

import (
	"slices"

	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

var incidentRules = []rule{
	{
		"status-misses-jobs", findingsSource,
		"Status names a kind whose jobs all fail, by any path.",
		(*checker).checkFailingJobsAreFound,
	},
	{
		"status-misses-streak", findingsSource,
		"Status names a quiet kind whose last jobs have all failed.",
		(*checker).checkStreaksAreFound,
	},
	{
		"status-misses-undo", findingsSource,
		"Status names an undo that keeps failing.",
		(*checker).checkFailingUndosAreFound,
	},
	{
		"status-forgets-undo", findingsSource,
		"Status names an undo without retries for as long as its job is stored, even after all nodes have restarted.",
		(*checker).checkFailedUndosAreFound,
	},
	{
		"status-misses-typo", findingsSource,
		"Status names a signal that several waiting jobs hold, and for which none waits.",
		(*checker).checkUnreadSignalsAreFound,
	},
	{
		"status-misses-signal", findingsSource,
		"Status names a job that has ended with a signal that it never received.",
		(*checker).checkMissedSignalsAreFound,
	},
	{
		"status-misses-callers", "reference/findings.md#callers-get-errors",
		"Status names calls that have all failed for 20 s on a node.",
		(*checker).checkFailingCallersAreFound,
	},
	{
		"status-misses-clock", "reference/findings.md#one-node-differs-from-its-peers",
		"Status names a node whose clock is wrong.",
		(*checker).checkWrongClocksAreFound,
	},
	{
		"outcomes-miscounted", "observability.md#metrics",
		"A job that is done is counted once.",
		(*checker).checkOutcomeCounts,
	},
}

// These are the documented thresholds of the findings about jobs.
const (
	failingJobs    = 10
	failingStreak  = 3
	longestWindow  = 15 * minute
	shortestWindow = 30 * second
	unreadHolders  = 3
	unreadAge      = 20 * second
	windowStep     = 5 * second // by which a window can be longer
)

var (
	scriptedJobKinds = []string{program.JobPlain, program.JobLimit, program.JobLanes}
	incidentCodes    = []string{"jobs_failing", "step_failing", "undo_failing", "signals_missed", "signals_unread"}
)

// isPersistent reports whether work that has been failing for a time must be a finding.
func isPersistent(attempts int, age duration) bool {
	return attempts >= failingAttempts && age >= failingAge || attempts >= 5 && age >= 20*second
}

// names reports whether status has one of the codes for a kind, or says that it lacks the report of a node.
func (p probe) names(kind string, codes ...string) bool {
	return p.reports(func(f dashboard.Finding) bool {
		return f.Code == "node_silent" || f.Kind == kind && slices.Contains(codes, f.Code)
	})
}

// listJobsEndedBetween returns the jobs whose last run and last write were both between two times.
func (k *checker) listJobsEndedBetween(state jobs.State, from, to duration) []jobs.Job {
	return slices.DeleteFunc(k.listFinalJobs(), func(j jobs.Job) bool {
		return j.State != state || sinceEpoch(j.Changed) > to || k.findSpec(j.ID).Mode != "" ||
			!k.anyRunOrReplay(func(r *run) bool { return r.messageID == j.ID && r.begin.at >= from && r.end.at <= to })
	})
}

func (k *checker) checkFailingJobsAreFound() {
	for _, p := range k.probes {
		from := p.begin - shortestWindow - windowStep - k.grace()
		failures := map[string]int{}
		for _, j := range k.listJobsEndedBetween(jobs.Failed, p.end-shortestWindow+second, p.begin-k.grace()) {
			failures[j.Kind]++
		}
		for _, kind := range scriptedJobKinds {
			goesWell := func(r *run) bool {
				return r.handler == kind && (r.outcome == done || r.outcome == suspended) && r.end.at >= from && r.begin.at <= p.end
			}
			if failures[kind] < failingJobs || k.anyRun(goesWell) || k.allows(delay, anyMember, from, p.end) {
				continue
			}
			if k.finds(!p.names(kind, "jobs_failing", "kind_failing", "kind_paused")) {
				k.fail("%d jobs of %s have just failed, but at %v status reports %q", failures[kind], kind, p.begin, p.listTitles())
			}
		}
	}
}

// checkStreaksAreFound checks the kinds that have had few successes, and whose jobs have never waited.
func (k *checker) checkStreaksAreFound() {
	for _, p := range k.probes {
		for _, kind := range scriptedJobKinds {
			from, isQuiet := k.findLastSuccess(kind, p.end)
			from = max(from+k.grace(), p.end-longestWindow+second)
			streak := slices.DeleteFunc(k.listJobsEndedBetween(jobs.Failed, from, p.begin-shortestWindow-k.grace()), func(j jobs.Job) bool {
				isLeftAlone := len(k.findCalls(withID(j.ID))) == 1
				return j.Kind != kind || !isLeftAlone || !k.anyRun(func(r *run) bool { return r.messageID == j.ID && r.outcome == permanent })
			})
			if !isQuiet || len(streak) < failingStreak || k.allows(delay, anyMember, from-k.grace(), p.end) {
				continue
			}
			if k.finds(!p.names(kind, "jobs_failing", "kind_failing", "kind_paused")) {
				k.fail("%d jobs of %s have failed in a row, but at %v status reports %q", len(streak), kind, p.begin, p.listTitles())
			}
		}
	}
}

// findLastSuccess returns the end of the last successful run of a kind that began before a time.
func (k *checker) findLastSuccess(kind string, before duration) (last duration, isQuiet bool) {
	successes := 0
	for _, r := range slices.Concat(k.runs, k.replays) {
		switch {
		case r.handler != kind || r.begin.at > before:
		case r.outcome == suspended:
			return 0, false
		case r.outcome == done:
			successes++
			last = max(last, r.end.at)
		}
	}
	return last, successes < failingJobs
}

// checkFailingUndosAreFound checks the undos that are in their backoff during a probe.
func (k *checker) checkFailingUndosAreFound() {
	since := map[string]duration{} // by job
	for i, m := range k.marks {
		id := m.run.messageID
		if m.what != undoFails {
			continue
		}
		if m.run.attempt == 1 || since[id] == 0 {
			since[id] = m.at
		}
		next := slices.IndexFunc(k.marks[i:], func(n mark) bool { return n.what == undoBegins && n.run.messageID == id })
		if next < 0 || k.marks[i+next].run.attempt != m.run.attempt+1 {
			continue
		}
		for _, p := range k.probes {
			isDue := m.at+k.grace() < p.begin && p.end < k.marks[i+next].at && isPersistent(m.run.attempt, p.begin-since[id]-second)
			if !isDue || k.mayHappen(m.run.begin.at, p.end, withID(trimRun(id))) || k.allows(delay, anyMember, m.run.begin.at, p.end) {
				continue
			}
			if k.finds(!p.names(m.run.handler, "undo_failing")) {
				k.fail("an undo of %s has been failing since %v, but at %v status reports %q", id, since[id], p.begin, p.listTitles())
			}
		}
	}
}

// listUndisturbedProbes returns the probes during which NATS has worked.
func (k *checker) listUndisturbedProbes() []probe {
	return slices.DeleteFunc(slices.Clone(k.probes), func(p probe) bool { return len(k.findWindows(delay, onlyNATS, p.begin, p.end)) > 0 })
}

func (k *checker) checkFailedUndosAreFound() {
	for _, p := range k.listUndisturbedProbes() {
		if p.counts == nil {
			continue
		}
		for _, j := range p.counts.failed {
			if j.Undoing && sinceEpoch(j.Changed) < p.begin && k.finds(!p.names(j.Kind, "undo_failing")) {
				k.fail("an undo of %s has no retries left, but at %v status reports %q", j.ID, p.begin, p.listTitles())
			}
		}
	}
}

func (k *checker) checkUnreadSignalsAreFound() {
	typos := k.findAccepted(is(program.Signal), func(c *call) bool { return c.Name == program.MisnamedSignal })
	for _, p := range k.listUndisturbedProbes() {
		holders := map[string]int{} // by kind
		for _, c := range typos {
			isWaiting := k.anyRun(func(r *run) bool {
				return r.messageID == c.ID && r.outcome == suspended && r.end.at+unreadAge < p.begin
			})
			hasRunSince := k.anyRunOrReplay(func(r *run) bool { return r.messageID == c.ID && r.begin.at <= p.end && r.end.at+unreadAge >= p.begin })
			hasEnded := k.anyRun(func(r *run) bool { return r.messageID == c.ID && r.outcome != suspended && r.begin.at <= p.end })
			if c.end.at+unreadAge < p.begin && isWaiting && !hasRunSince && !hasEnded && !k.mayHappen(c.end.at+second, p.end, withID(c.ID)) {
				holders[k.findSpec(c.ID).Kind]++
			}
		}
		for kind, n := range holders {
			if n >= unreadHolders && k.finds(!p.names(kind, "signals_unread")) {
				k.fail("%d jobs of %s hold a misnamed signal, but at %v status reports %q", n, kind, p.begin, p.listTitles())
			}
		}
	}
}

func (k *checker) checkMissedSignalsAreFound() {
	for _, p := range k.probes {
		from := p.end - minute + second
		for _, j := range k.listJobsEndedBetween(jobs.Done, from, p.begin-k.grace()) {
			spec := k.findSpec(j.ID)
			mayReceive := spec.Performs(program.AwaitSignal) || spec.Performs(program.AwaitAny)
			isOnlyStart := len(k.findCalls(creates, withID(j.ID))) == 1
			if mayReceive || !isOnlyStart || len(k.findAccepted(is(program.Signal), withID(j.ID))) == 0 {
				continue
			}
			if !k.allows(delay, anyMember, sinceEpoch(j.Changed)-k.grace(), p.end) && k.finds(!p.names(j.Kind, "signals_missed")) {
				k.fail("%s has ended without its signal, but at %v status reports %q", j.ID, p.begin, p.listTitles())
			}
		}
	}
}

func (k *checker) checkFailingCallersAreFound() {
	const minErrors, minLasted, maxGap = 3, 20 * second, 10 * second
	for _, p := range k.listUndisturbedProbes() {
		for _, caller := range k.lives {
			results := k.findCalls(is(program.Call), func(c *call) bool { return c.process == caller && c.begin.at <= p.end })
			first, failures := p.begin, 0
			for _, c := range slices.Backward(results) {
				if !c.Fails || !c.hasReturned() || c.end.at > first || first-c.end.at > maxGap {
					break
				}
				first, failures = c.end.at, failures+1
			}
			isDue := failures >= minErrors && results[len(results)-1].end.at-first > minLasted && caller.isUp(first, p.end)
			if isDue && anyMember(caller.id) && k.finds(!p.names((request{}).Kind(), "callers_failing")) {
				k.fail("the calls of %s have failed since %v, but at %v status reports %q", caller.id, first, p.begin, p.listTitles())
			}
		}
	}
}

func (k *checker) checkWrongClocksAreFound() {
	const wrongBy = 10 * second
	for _, p := range k.probes {
		for _, n := range k.lives {
			isDue := k.Clocks[n.index].Std().Abs() >= wrongBy.Std() && anyMember(n.id) && n.isUp(p.begin-k.grace(), p.end)
			isNamed := func(f dashboard.Finding) bool {
				return f.Node == n.id && (f.Code == "node_differs" || f.Code == "node_silent")
			}
			if isDue && !k.allows(delay, anyMember, p.begin, p.end) && k.finds(!p.reports(isNamed)) {
				k.fail("the clock of %s is off by %v, but at %v status reports %q", n.id, k.Clocks[n.index], p.begin, p.listTitles())
			}
		}
	}
}

func (k *checker) checkOutcomeCounts() {
	for _, p := range k.probes {
		if p.counts == nil {
			continue
		}
		counted, least, most := map[string]int{}, map[string]int{}, map[string]int{}
		for _, r := range p.counts.overview.Reports {
			for _, s := range r.Jobs {
				counted[s.Kind] += int(s.Done)
			}
		}
		for _, r := range k.runs {
			if r.outcome == done && r.end.at <= p.end {
				most[r.handler]++
			}
		}
		if len(k.faults) == 0 && len(p.counts.overview.Silent) == 0 { // A restart resets the counters.
			for _, j := range k.listJobsEndedBetween(jobs.Done, 0, p.begin-k.grace()) {
				least[j.Kind]++
			}
		}
		for _, kind := range scriptedJobKinds {
			if n := counted[kind]; n+most[kind] > 0 && k.finds(n < least[kind] || n > most[kind]) {
				k.fail("at %v, the nodes have counted %d jobs of %s as done, want %d to %d", p.begin, n, kind, least[kind], most[kind])
			}
		}
	}
}

// isTrueIncident reports whether the history bears out a finding about a job.
func (k *checker) isTrueIncident(p probe, f dashboard.Finding) bool {
	has := func(what sighting) bool {
		return slices.ContainsFunc(k.marks, func(m mark) bool { return m.what == what && m.run.messageID == f.JobID && m.at <= p.end })
	}
	j, exists := k.final.jobs[f.JobID]
	isOver := exists && !j.Undoing && sinceEpoch(j.Changed) < p.begin
	switch f.Code {
	case "undo_failing":
		return !isOver && k.anyRunOrReplay(func(r *run) bool { return r.messageID == f.JobID && r.Performs(program.Undo) })
	case "step_failing":
		return !isOver && has(tryFails)
	case "signals_missed", "signals_unread":
		return isCart(f.JobID) || k.mayHappen(0, p.end, is(program.Signal), withID(trimRun(f.JobID)))
	}
	hasFailed := func(r *run) bool { return r.messageID == f.JobID && (r.isReplay || r.outcome != done) }
	hasNotRun := !k.anyRun(func(r *run) bool { return r.messageID == f.JobID && r.begin.at <= p.end })
	return k.anyRunOrReplay(hasFailed) || hasNotRun || k.allows(redelivery, anyNode, 0, p.end)
}
