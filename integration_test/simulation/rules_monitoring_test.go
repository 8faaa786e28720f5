package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

const findingsSource = "observability.md#findings"

var monitoringRules = []rule{
	{
		"counts-disagree", "observability.md#metrics",
		"While nothing moves, Overview, Queued, jobs.List, the metrics and the pages give the same numbers.",
		(*checker).checkCounts,
	},
	{
		"status-false-alarm", findingsSource,
		"Status reports nothing but work that waits, fails or is paused, wrong clocks, and the faults of nodes and NATS.",
		(*checker).checkFindingsAreTrue,
	},
	{
		"status-misses-trouble", findingsSource,
		"Whenever work is stuck or failing, status says so within a minute.",
		(*checker).checkTroubleIsFound,
	},
	{
		"status-misses-crash-loop", findingsSource,
		"Status names a node that has crashed three times in a row, even while it is up.",
		(*checker).checkCrashLoopsAreFound,
	},
	{
		"status-misdates", findingsSource,
		"Status takes its ages from the clock of the server.",
		(*checker).checkStatusDates,
	},
	{
		"status-misses-server", findingsSource,
		"Status names a server that is down, cut off, full or has a hung disk within a minute.",
		(*checker).checkServersAreFound,
	},
	{
		"status-misses-route", findingsSource,
		"Status names members that cannot reach each other within a minute.",
		(*checker).checkCutPairsAreFound,
	},
	{
		"status-blames-server", findingsSource,
		"Status reports no healthy server, even under load or while another one fails.",
		(*checker).checkServersAreAtFault,
	},
}

// These are the documented thresholds of the findings.
const (
	behindAge        = 10 * second
	failingAge       = 45 * second
	failingAttempts  = 3
	failingKindAfter = 30 * second // how long a failing kind is reported after its last failure
	deadNewsAge      = 15 * minute
	crashLoopLength  = 3
	crashLoopAge     = 15 * minute
)

// listStillProbes returns the probes around which nothing has moved, not even a message that no handler has seen.
func (k *checker) listStillProbes() []probe {
	return slices.DeleteFunc(slices.Clone(k.probes), func(p probe) bool {
		from, to := p.begin-standstill, p.end+standstill
		isMoving := func(m cluster.QueuedMessage) bool {
			sent, due := sinceEpoch(m.Sent), sinceEpoch(m.Due)
			return from <= sent && sent <= to || !m.Due.IsZero() && from <= due && due <= to
		}
		isSkipping := func(s skip) bool { return from <= s.at && s.at <= to }
		isOpen := func(c *call) bool { return !c.Do.IsCore() && c.begin.at <= to && k.settledAt(c) >= from }
		// Overview counts the broadcasts that wait, and Queued does not list them.
		hidesBacklog := func(c *call) bool {
			return c.To == program.Everyone && c.begin.at <= to && p.counts.kinds[c.Kind].Waiting > 0
		}
		return p.counts == nil || from <= k.Late || k.allows(delay, anyMember, from, to) ||
			slices.ContainsFunc(p.counts.queued, isMoving) || slices.ContainsFunc(k.skips, isSkipping) ||
			slices.ContainsFunc(k.calls, isOpen) || slices.ContainsFunc(k.calls, hidesBacklog)
	})
}

// tally holds numbers under the names of their metrics. A zero is left out.
type tally map[string]int

func (t tally) add(metric, label, value string, n int) {
	if n != 0 {
		t[fmt.Sprintf("catga_%s{%s=%q}", metric, label, value)] += n
	}
}

func (t tally) addKind(kind string, waiting, retrying, dead int) {
	t.add("queue_waiting", "kind", kind, waiting)
	t.add("queue_retrying", "kind", kind, retrying)
	t.add("dead_letters", "kind", kind, dead)
}

// describeDifferences lists the series that have another number in the other tally.
func (t tally) describeDifferences(other tally) string {
	all := maps.Clone(t)
	maps.Copy(all, other)
	var differences []string
	for _, series := range slices.Sorted(maps.Keys(all)) {
		if t[series] != other[series] {
			differences = append(differences, fmt.Sprintf("%s is %d versus %d", series, t[series], other[series]))
		}
	}
	return strings.Join(differences, ", ")
}

func (c *counts) tallyLists() tally {
	t := tally{}
	for _, m := range c.queued {
		switch {
		case m.State == cluster.QueuedRetrying:
			t.addKind(m.Kind, 0, 1, 0)
		case m.State == cluster.QueuedReady && m.Node != "":
			t.add("mailbox_waiting", "node", m.Node, 1)
		case m.State == cluster.QueuedReady:
			t.addKind(m.Kind, 1, 0, 0)
		}
	}
	for _, letter := range c.dead {
		t.addKind(letter.Kind, 0, 0, 1)
	}
	for _, f := range c.overview.Flows { // The messages of paused lanes are listed, but are no backlog.
		t.addKind(f.Kind, -f.Paused, 0, 0)
	}
	maps.DeleteFunc(t, func(_ string, n int) bool { return n == 0 })
	return t
}

func (c *counts) tallyOverview() tally {
	t := c.tallyMail()
	for _, k := range c.overview.Kinds {
		t.addKind(k.Kind, k.Waiting, k.Retrying, k.Dead)
	}
	return t
}

func (c *counts) tallyPages() tally {
	t := c.tallyMail()
	for name, k := range c.kinds {
		t.addKind(name, k.Waiting, k.Retrying, k.Dead)
	}
	return t
}

func (c *counts) tallyMail() tally {
	t := tally{}
	for node, n := range c.overview.Mail {
		t.add("mailbox_waiting", "node", node, n)
	}
	return t
}

func (c *counts) tallyMetrics() tally {
	compared := []string{"catga_queue_waiting", "catga_queue_retrying", "catga_dead_letters", "catga_mailbox_waiting"}
	t := tally{}
	for line := range strings.Lines(c.metrics) {
		var series string
		var n int
		if name, _, _ := strings.Cut(line, "{"); slices.Contains(compared, name) {
			if _, err := fmt.Sscan(line, &series, &n); err != nil || n != 0 {
				t[series] = n
			}
		}
	}
	return t
}

func (k *checker) checkCounts() {
	for _, p := range k.listStillProbes() {
		k.countCase()
		want := p.counts.tallyOverview()
		for _, other := range []struct {
			name string
			tally
		}{
			{"the lists", p.counts.tallyLists()},
			{"the metrics", p.counts.tallyMetrics()},
			{"the pages", p.counts.tallyPages()},
		} {
			if !maps.Equal(other.tally, want) {
				k.fail("at %v, Overview and %s differ: %s", p.begin, other.name, want.describeDifferences(other.tally))
			}
		}
		k.checkListedJobs(p)
	}
}

// checkListedJobs compares the jobs that wait in a queue with their messages.
func (k *checker) checkListedJobs(p probe) {
	states := map[string]cluster.QueuedState{
		"queue": cluster.QueuedReady, "pause": cluster.QueuedReady, "delay": cluster.QueuedDelayed, "retry": cluster.QueuedRetrying,
	}
	for _, j := range p.counts.waiting {
		want, isQueued := states[j.Reason]
		if !isQueued || j.WaitsFor != "" || trimRun(j.ID) != j.ID { // A run of a series can wait for its turn instead.
			continue
		}
		var got []cluster.QueuedState
		isRetryDue := false // The reason stays "retry" until the next attempt starts.
		isSnoozedRetry := false
		for _, m := range p.counts.queued {
			if m.ID == j.ID {
				got = append(got, m.State)
				isRetryDue = isRetryDue || j.Reason == "retry" && m.State == cluster.QueuedReady && m.Failures > 0
				isSnoozedRetry = isSnoozedRetry || j.Reason == "delay" && m.State == cluster.QueuedRetrying && k.hasSnoozed(j.ID, p.begin)
			}
		}
		if len(got) == 0 && k.mayNeedRepair(j.ID, j.Kind, p.begin, p.end) {
			continue
		}
		if !slices.Contains(got, want) && !isRetryDue && !isSnoozedRetry {
			k.failAs("-for-jobs", "at %v, jobs.List says that %s waits for %q, but its messages in Queued are %q", p.begin, j.ID, j.Reason, got)
		}
	}
}

func (k *checker) hasSnoozed(id string, before duration) bool {
	return k.anyRun(func(r *run) bool { return r.messageID == id && r.outcome == snoozed && r.end.at <= before })
}

func (k *checker) checkFindingsAreTrue() {
	for _, p := range k.probes {
		if p.err != nil && !k.allows(delay, anyMember, p.begin, p.end) {
			k.fail("status fails at %v: %v", p.begin, p.err)
		}
	}
	for _, p := range k.listStillProbes() {
		k.countCase()
		for _, f := range p.findings {
			if !k.isTrue(p, f) {
				k.fail("at %v, status reports %s: %s. %s", p.begin, f.Code, f.Title, f.Detail)
			}
		}
	}
}

// isTrue reports whether the history or the lists bear out a finding of a probe at a standstill.
func (k *checker) isTrue(p probe, f dashboard.Finding) bool {
	isOld := func(m cluster.QueuedMessage) bool {
		isSubject := m.Node == f.Node && (f.Kind == "" || m.Kind == f.Kind) && !k.isLanePausedAt(m.Lane, p.begin)
		return isSubject && m.State == cluster.QueuedReady && p.end-sinceEpoch(m.Sent) >= behindAge
	}
	if slices.Contains(incidentCodes, f.Code) {
		return k.isTrueIncident(p, f)
	}
	switch f.Code {
	case "kind_behind", "mailbox_behind":
		return slices.ContainsFunc(p.counts.queued, isOld)
	case "kind_paused":
		return k.mayBePaused(f.Kind, p)
	case "kind_failing", "message_failing":
		return k.mayBeFailing(f.Kind, p)
	case "dead_new":
		return len(p.counts.dead) > 0
	case "callers_failing":
		hasFailed := func(c *call) bool { return !c.isOK() && c.begin.at <= p.end && c.end.at >= p.begin-3*minute }
		return len(k.findCalls(hasFailed)) > 0
	case "node_differs":
		if strings.Contains(f.Detail, "Its clock") {
			return len(k.Clocks) > 0
		}
		return k.anyRun(func(r *run) bool {
			isSlowOrFailed := r.outcome != done || r.end.at-r.begin.at >= second/5
			return isSlowOrFailed && r.begin.at <= p.end && r.end.at >= p.begin-minute
		})
	case "job_retention":
		return k.mayBeRemovedEarly(0, 0, p.end)
	case "node_crashing":
		unrelated := func(one fault) bool { return one.from > p.end || one.node != "" && one.node != f.Node }
		return f.Node == program.Twin || len(slices.DeleteFunc(slices.Clone(k.faults), unrelated)) >= crashLoopLength
	case "spread_task_failing":
		const failuresInARow = 3
		return len(k.taskFaults) >= failuresInARow && k.taskFaults[failuresInARow-1].at <= p.end
	case "node_unready":
		return slices.ContainsFunc(k.unready, func(u unreadiness) bool {
			return (f.Node == "" || u.node == f.Node) && u.from <= p.end // Several nodes share one finding.
		})
	default:
		return f.Node == program.Twin // It does not restart after a crash.
	}
}

func (k *checker) mayBePaused(kind string, p probe) bool {
	return slices.ContainsFunc(k.findCalls(is(program.Pause, program.PauseNode), withKind(kind)), func(c *call) bool {
		if c.Do == program.PauseNode {
			return c.begin.at <= p.end && p.begin <= c.end.at+c.For
		}
		return c.begin.at <= p.end && len(k.findAccepted(is(program.Resume), withKind(kind), func(resume *call) bool {
			return k.settledAt(c) <= resume.begin.at && c.end.before(resume.begin) && resume.end.at < p.begin
		})) == 0
	})
}

// mayBeFailing reports whether a kind has failed several times, and either recently or with work left to do.
func (k *checker) mayBeFailing(kind string, p probe) bool {
	if kind == (invoice{}).Kind() {
		return k.mayHappen(0, p.end, is(program.Replace), func(c *call) bool { return c.Value != program.InvoiceSucceeds })
	}
	if kind == (request{}).Kind() {
		return len(k.findCalls(is(program.Call, program.Gather), func(c *call) bool { return !c.isOK() })) > 0
	}
	failures := 0
	isCurrent := slices.ContainsFunc(p.counts.queued, func(m cluster.QueuedMessage) bool { return m.Kind == kind })
	for _, r := range slices.Concat(k.runs, k.replays) {
		if r.handler != kind || r.begin.at > p.end {
			continue
		}
		// The undos follow a replay, and are not part of its outcome.
		hasFailed := r.isReplay || r.outcome != done && r.outcome != suspended && r.outcome != snoozed
		if hasFailed {
			failures++
		}
		isCurrent = isCurrent || r.end.at >= p.begin || hasFailed && r.end.at >= p.begin-failingKindAfter-k.grace()
	}
	return failures >= failingAttempts && (isCurrent || p.counts.kinds[kind].Running > 0)
}

// reports reports whether status has failed, or has a finding that matches.
func (p probe) reports(matches func(dashboard.Finding) bool) bool {
	return p.err != nil || slices.ContainsFunc(p.findings, matches)
}

func (k *checker) checkTroubleIsFound() {
	for _, p := range k.probes {
		k.countCase()
		k.checkPausesAreFound(p)
		k.checkFailuresAreFound(p)
		k.checkDelaysAreFound(p)
	}
	for _, p := range k.listStillProbes() {
		isNew := func(letter cluster.DeadLetter) bool { return p.end-sinceEpoch(letter.Died) < deadNewsAge-minute }
		if slices.ContainsFunc(p.counts.dead, isNew) && !p.reports(func(f dashboard.Finding) bool { return f.Code == "dead_new" }) {
			k.fail("there are new dead letters at %v, but status reports %q", p.begin, p.listTitles())
		}
	}
}

func (k *checker) checkPausesAreFound(p probe) {
	for _, c := range k.findAccepted(is(program.Pause)) {
		isPaused := c.end.at < p.begin && p.end < k.findPauseEnd(c)
		if isPaused && !p.reports(func(f dashboard.Finding) bool { return f.Kind == c.Kind }) {
			k.fail("%s is paused at %v, but status reports %q", c.Kind, p.begin, p.listTitles())
		}
	}
}

// findRunAfter returns the first run of a message that begins after a cause. It returns nil if there is none, and for a
// broadcast, whose runs on different nodes are unrelated.
func (k *checker) findRunAfter(messageID, handler string, cause stamp) *run {
	return k.findRun(func(r *run) bool {
		return r.messageID == messageID && r.handler == handler && r.To != program.Everyone && cause.before(r.begin)
	})
}

// checkFailuresAreFound checks the messages that have been failing for long, and are in their backoff during a probe.
func (k *checker) checkFailuresAreFound(p probe) {
	for _, first := range k.runs {
		if first.attempt != 1 || first.outcome != failed || first.end.at > p.begin || k.allows(delay, anyMember, first.begin.at, p.end) {
			continue
		}
		last, next := first, k.findRunAfter(first.messageID, first.handler, first.end)
		for next != nil && next.outcome == failed && next.attempt == last.attempt+1 && next.end.at+k.grace() < p.begin {
			last, next = next, k.findRunAfter(next.messageID, next.handler, next.end)
		}
		isInBackoff := next != nil && next.attempt == last.attempt+1 && next.begin.at > p.end+k.grace() &&
			p.end < last.end.at+cmp.Or(last.delay, k.Backoff)/2 && !k.mayHappen(last.begin.at, p.end, is(program.RunNow, program.Retry, program.SkipUndo))
		isAboutIt := func(f dashboard.Finding) bool { return f.Kind == first.handler && f.Code != "signals_missed" }
		if isInBackoff && isPersistent(last.attempt, p.begin-first.end.at-second) && !p.reports(isAboutIt) {
			k.fail("%s has been failing since %v, but at %v status reports %q", first.messageID, first.end, p.begin, p.listTitles())
		}
	}
}

func mayExplainDelay(f dashboard.Finding) bool {
	return f.Code != "dead_new" && f.Code != "jobs_failing" && f.Code != "signals_missed"
}

// checkDelaysAreFound checks the messages that have been due for long at a probe, and that run after it.
func (k *checker) checkDelaysAreFound(p probe) {
	check := func(messageID, handler string, cause stamp, due duration) {
		allowed := minute
		if !k.allows(delay, anyMember, cause.at, p.end) {
			allowed = behindAge + 5*second
		}
		if p.begin-due < allowed || p.reports(mayExplainDelay) {
			return
		}
		r := k.findRunAfter(messageID, handler, cause)
		if r == nil || r.begin.at <= p.end+k.grace() || k.mayBeGone(messageID, cause.at, r.begin.at) {
			return
		}
		// The message may have ended without a run, and have been brought back.
		if !k.mayHappen(cause.at, r.begin.at, is(program.Rewind, program.Replay, program.Retry, program.SkipUndo)) {
			k.fail("%s is due at %v and runs at %v, but at %v status reports %q", messageID, due, r.begin, p.begin, p.listTitles())
		}
	}
	for _, c := range k.findAccepted(is(program.Start, program.Send, program.Publish)) {
		if c.Mode == "" && k.isFirstCreation(c) && !c.Performs(program.Undo) {
			for _, to := range k.listReceivers(c) {
				check(c.ID, to.handler, c.begin, c.end.at+c.After)
			}
		}
	}
	for _, r := range k.runs {
		if !r.dies() && (r.outcome == failed || r.outcome == snoozed) && r.Mode == "" && !r.Performs(program.Undo) {
			check(r.messageID, r.handler, r.end, r.end.at+2*cmp.Or(r.delay, k.Backoff)) // A backoff has jitter.
		}
	}
}

func (k *checker) checkCrashLoopsAreFound() {
	for _, p := range k.probes {
		crashes := map[string]int{} // in a row, by node
		for _, f := range k.faults {
			switch {
			case f.from > p.end:
			case f.verb == program.Leave, k.hasFailedToJoin(f.node, f.from, p.end):
				crashes[f.node] = 0
			case f.verb == program.Kill && f.to+k.grace() < p.begin && p.end-f.from < crashLoopAge && k.hadJoined(f):
				crashes[f.node]++
			}
		}
		for node, n := range crashes {
			isNamed := func(f dashboard.Finding) bool { return f.Code == "node_crashing" && f.Node == node }
			isMember := node != program.Twin && node != nameMember(0) // The first process only observes.
			if n >= crashLoopLength && isMember && k.finds(!p.reports(isNamed)) {
				k.fail("%s has crashed %d times in a row, but at %v status reports %q", node, n, p.begin, p.listTitles())
			}
		}
	}
}

// hasFailedToJoin reports whether a Join has failed between two times. If it had registered, it then leaves gracefully.
func (k *checker) hasFailedToJoin(node string, from, to duration) bool {
	return slices.ContainsFunc(k.lives, func(p *process) bool {
		return p.id == node && p.joinErr != nil && from <= p.started && p.started <= to
	})
}

// hadJoined reports whether a fault has ended a member.
func (k *checker) hadJoined(f fault) bool {
	return slices.ContainsFunc(k.lives, func(p *process) bool {
		return p.id == f.node && p.died == f.from && p.joinErr == nil && p.joined <= f.from
	})
}

func (k *checker) checkStatusDates() {
	const tolerance = 3 * second // half of the longest round trip through a lagging server
	for _, p := range k.probes {
		if p.err == nil && k.finds(p.date < p.begin-tolerance || p.date > p.end+tolerance) {
			k.fail("the status from %v to %v is dated %v", p.begin, p.end, p.date)
		}
	}
}

func nameServer(number int) string { return fmt.Sprint("s", number) }

func (k *checker) checkServersAreFound() {
	for _, p := range k.probes {
		faults := slices.DeleteFunc(slices.Clone(k.faults), func(f fault) bool {
			return f.server == 0 && f.verb != program.Restart || f.from > p.end || f.to < p.begin-minute
		})
		if p.failing == 0 || len(faults) != 1 { // A second fault can take the quorum away, or end the first.
			continue
		}
		if faults[0].to < p.end { // The server has recovered while the status was being read.
			continue
		}
		if faults[0].verb == program.CutPair { // checkCutPairsAreFound covers it.
			continue
		}
		want := []string{"server_down"}
		switch faults[0].verb {
		case program.FillServer:
			want = []string{"server_stalled"}
		case program.HangDisk: // It answers pings until all its threads wait for the disk.
			want = append(want, "server_stalled")
		}
		isNamed := func(f dashboard.Finding) bool {
			return slices.Contains(want, f.Code) && f.Server == nameServer(p.failing)
		}
		// An observer that cannot read beside a full server has to name it in its error.
		isBlamed := faults[0].verb == program.FillServer && strings.Contains(fmt.Sprint(p.err), "NATS server "+nameServer(p.failing))
		if k.finds(!slices.ContainsFunc(p.findings, isNamed) && !isBlamed) {
			k.fail("server %d has had %s since %v, but at %v status reports %q, %v",
				p.failing, faults[0].verb, faults[0].from, p.begin, p.listTitles(), p.err)
		}
	}
}

// checkCutPairsAreFound needs embedded servers, because the history does not say which server any other node uses.
func (k *checker) checkCutPairsAreFound() {
	for _, p := range k.probes {
		faults := slices.DeleteFunc(slices.Clone(k.faults), func(f fault) bool { return f.from > p.end || f.to < p.begin-minute })
		if p.failing == 0 || len(faults) != 1 || faults[0].verb != program.CutPair || faults[0].to < p.end {
			continue
		}
		if !k.Embedded || max(p.failing, k.NextServer(p.failing)) > k.Nodes {
			continue
		}
		if k.finds(!slices.ContainsFunc(p.findings, func(f dashboard.Finding) bool { return f.Code == "node_unreachable" })) {
			k.fail("server %d has lacked a route since %v, but at %v status reports %q, %v",
				p.failing, faults[0].from, p.begin, p.listTitles(), p.err)
		}
	}
}

func (k *checker) checkServersAreAtFault() {
	for _, p := range k.probes {
		k.countCase()
		for _, f := range p.findings {
			explains := func(w window) bool {
				// A finding has a peer ID instead if the leader has restarted since it saw the server.
				hasName := len(f.Server) == len(nameServer(w.server))
				isOtherEnd := w.verb == program.CutPair && f.Server == nameServer(k.NextServer(w.server))
				return w.verb == program.Restart || w.server != 0 && (!hasName || f.Server == nameServer(w.server)) || isOtherEnd
			}
			isAboutServers := f.Server != "" || f.Code == "stream_degraded"
			if isAboutServers && !slices.ContainsFunc(k.findWindows(delay, onlyNATS, p.begin, p.end), explains) {
				k.fail("at %v, status reports %s: %s. %s", p.begin, f.Code, f.Title, f.Detail)
			}
		}
	}
}
