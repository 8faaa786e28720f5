package simulation

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
	"github.com/catga/catga-go/jobs"
)

// rule checks one guarantee. The caveats for which it may allow are in the table of exceptions.
type rule struct {
	name      string
	source    string // the page in docs and the heading that state the guarantee
	guarantee string
	check     func(*checker)
}

func listRules() []rule {
	return slices.Concat(deliveryRules, retryRules, jobRules, workflowRules, selectionRules, recoveryRules, limitRules, shareRules,
		operatorRules, eventRules, scheduleRules, progressRules, advanceRules, monitoringRules, incidentRules, replicaRules, backupRules,
		backlogRules, membershipRules, retirementRules, callRules, lockRules, logRules, endingRules, cartRules, rerunRules,
		outboxRules, repeatedRowRules,
		ownerRules, presenceRules, rushRules, revivalRules, churnRules, transactionRules, expiryRules,
		stateSendRules, fallingDueRules, floodRules, windowRules, bulkRules)
}

// checker applies the rules to a history.
type checker struct {
	program.Program
	history
	// replays are the runs that only reach the undos of a job. They are not among the runs of the history.
	replays []*run
	rule    rule // the one that is being applied
	windows []window

	found   []verdict.Violation
	cases   map[string]int  // by rule
	excused map[string]bool // by exception
}

func newChecker(p program.Program, h history) *checker {
	k := &checker{Program: p, history: h, cases: map[string]int{}, excused: map[string]bool{}}
	k.windows = k.listWindows()
	k.runs = nil
	for _, r := range h.runs {
		if r.isReplay {
			k.replays = append(k.replays, r)
		} else {
			k.runs = append(k.runs, r)
		}
	}
	return k
}

// check applies all rules. The verdict has the first violation of each.
func check(p program.Program, h history) verdict.Verdict {
	k := newChecker(p, h)
	for _, k.rule = range listRules() {
		k.cases[k.rule.name] = 0
		if p.Advances && !k.rule.appliesToTestKit() {
			continue
		}
		if h.rested || k.rule.name == neverRests { // The other rules need the final snapshot.
			k.rule.check(k)
		}
	}
	return verdict.Verdict{
		Violations: k.found,
		Cases:      k.cases,
		Exceptions: slices.Sorted(maps.Keys(k.excused)),
		Calls:      len(h.calls),
		Runs:       len(h.runs),
		Faults:     len(h.faults),
		Simulated:  h.final.end,
	}
}

// countCase counts a case to which the current rule applies. A rule without cases proves nothing.
func (k *checker) countCase() { k.cases[k.rule.name]++ }

// finds counts a case, and returns whether it breaks the current rule.
func (k *checker) finds(isBroken bool) bool {
	k.countCase()
	return isBroken
}

// fail reports a violation of the current rule.
func (k *checker) fail(format string, args ...any) { k.failAs("", format, args...) }

// failAs adds a suffix to the name of the rule. A verdict then lists the violations of each cause separately.
func (k *checker) failAs(suffix, format string, args ...any) {
	name := k.rule.name + suffix
	if !slices.ContainsFunc(k.found, func(v verdict.Violation) bool { return v.Rule == name }) {
		k.found = append(k.found, verdict.Violation{
			Rule:      name,
			Guarantee: fmt.Sprintf("%s (docs/%s)", k.rule.guarantee, k.rule.source),
			Text:      fmt.Sprintf(format, args...),
		})
	}
}

// suffixIfFaulty returns a suffix for a violation that a fault between two times may have caused.
func (k *checker) suffixIfFaulty(from, to duration) string {
	if !k.allows(redelivery, anyNode, from, to) {
		return ""
	}
	return "-after-fault"
}

const (
	// expiryLag is how long a job can outlast its retention, which counts from the last write and not from the last run.
	expiryLag = 70 * second
	// rounding allows for times that are stored in milliseconds.
	rounding = 2 * millisecond
)

// grace is how long after a call has returned a handler may still start "at the same moment".
func (k *checker) grace() duration { return 200*millisecond + 20*k.Latency }

// mayHaveActed reports whether a call may have had its effect. After a lost reply, its own write can make it fail.
func (k *checker) mayHaveActed(c *call) bool {
	return c.result != refused || c.processed > 0 || !errors.Is(c.err, jobs.ErrNotEnded) && k.touchesCall(c)
}

// settledAt returns when a call can no longer take effect.
func (k *checker) settledAt(c *call) duration {
	if c.result == unknown {
		return c.end.at + 30*second
	}
	return c.end.at
}

// filter selects calls.
type filter func(*call) bool

func is(verbs ...program.Verb) filter {
	return func(c *call) bool { return slices.Contains(verbs, c.Do) }
}

func withID(id string) filter { return func(c *call) bool { return c.ID == id } }

// withKind also selects the calls that apply to all kinds.
func withKind(kind string) filter {
	return func(c *call) bool { return c.Kind == kind || c.Kind == "" }
}

func creates(c *call) bool { return c.Do.Creates() }

func matchesAll(c *call, filters []filter) bool {
	for _, matches := range filters {
		if !matches(c) {
			return false
		}
	}
	return true
}

// findCalls returns the calls that match all filters, whatever their result.
func (k *checker) findCalls(filters ...filter) (found []*call) {
	for _, c := range k.calls {
		if matchesAll(c, filters) {
			found = append(found, c)
		}
	}
	return found
}

// findAccepted returns the calls that match all filters and have returned nil.
func (k *checker) findAccepted(filters ...filter) []*call {
	return k.findCalls(append(filters, (*call).isOK)...)
}

// mayHappen reports whether a call that matches all filters may have taken effect between two times.
func (k *checker) mayHappen(from, to duration, filters ...filter) bool {
	return slices.ContainsFunc(k.calls, func(c *call) bool {
		return c.begin.at <= to && k.settledAt(c) >= from && matchesAll(c, filters) && k.mayHaveActed(c)
	})
}

func (k *checker) anyRun(matches func(*run) bool) bool { return slices.ContainsFunc(k.runs, matches) }

func (k *checker) anyRunOrReplay(matches func(*run) bool) bool {
	return k.anyRun(matches) || slices.ContainsFunc(k.replays, matches)
}

// findRun returns the first run that matches, or nil.
func (k *checker) findRun(matches func(*run) bool) *run {
	if i := slices.IndexFunc(k.runs, matches); i >= 0 {
		return k.runs[i]
	}
	return nil
}

// listFinalJobs returns the jobs of the final snapshot, sorted by the ID that was passed to Get. Carts, invoices
// and packed jobs have their own rules.
func (k *checker) listFinalJobs() (all []jobs.Job) {
	for _, id := range slices.Sorted(maps.Keys(k.final.jobs)) {
		if !isCart(id) && !isInvoice(id) && !isPacked(id) {
			all = append(all, k.final.jobs[id])
		}
	}
	return all
}

// trimRun removes the suffix that a run of Coalesce or Reusable has in its ID.
func trimRun(id string) string {
	if series, rest, ok := strings.Cut(id, "#"); ok && !strings.Contains(rest, "/") {
		return series
	}
	return id
}

// findSpec returns how a job or message was first created.
func (k *checker) findSpec(id string) program.Spec {
	if calls := k.findCalls(creates, withID(trimRun(id))); len(calls) > 0 {
		return calls[0].Spec
	}
	return program.Spec{}
}

// mayBeRemoved reports whether a job may have been deleted or replaced between two times. A parent that is started anew
// replaces its children.
func (k *checker) mayBeRemoved(id string, from, to duration) bool {
	if k.mayHappen(from, to, is(program.Delete), withID(trimRun(id))) {
		return true
	}
	slash := strings.LastIndex(id, "/")
	return slash >= 0 && k.mayHappen(from, to, is(program.Start), withID(id)) && k.mayBeGone(id[:slash], 0, to)
}

// mayBeGone is like mayBeRemoved, but the job may also have expired.
func (k *checker) mayBeGone(id string, from, to duration) bool {
	retention := k.Retention
	if isChild := strings.Contains(id, "/"); retention == 0 || isChild {
		retention = 24 * hour
	}
	mayHaveExpired := func(r *run) bool {
		mayHaveFinished := (r.messageID == id || r.ID == id) && (r.finishes() || r.outcome == crashed || r.isReplay)
		expiry := r.end.at + retention
		return mayHaveFinished && (expiry-2*second <= to && from <= expiry+expiryLag || k.mayBeRemovedEarly(r.end.at, from, to))
	}
	return k.mayBeRemoved(id, from, to) || k.anyRunOrReplay(mayHaveExpired)
}

// mayBeRemovedEarly reports whether a job that has finished at a time may have been removed between two times to make room.
func (k *checker) mayBeRemovedEarly(finished, from, to duration) bool {
	fillsBucket := slices.ContainsFunc(k.Ops, func(op program.Op) bool { return op.Do == program.FillStream && op.Name == "jobs" })
	from = max(from, finished+2*minute)
	isFull := func(w window) bool {
		return w.verb == program.FillAccount || w.verb == program.FillStream && fillsBucket
	}
	return k.Retention == 0 && from <= to && k.excuses(earlyRemoval, slices.ContainsFunc(k.findWindows(delay, onlyNATS, from, to), isFull))
}

// mayBeWithdrawn reports whether a message or job may have been dropped, dead-lettered or canceled between two times.
func (k *checker) mayBeWithdrawn(s program.Spec, from, to duration) bool {
	selects := func(c *call) bool { return c.Selects(s) }
	// The cancellation of a tree also reaches descendants that start later.
	cancelsAncestor := func(c *call) bool {
		return c.begin.at <= to && (strings.HasPrefix(s.ID, c.ID+"/") || strings.HasPrefix(s.ID, c.ID+"#"))
	}
	return k.mayHappen(from, to, is(program.Drop, program.DropAll, program.DeadLetter), selects) ||
		isJobKind(s.Kind) && k.mayBeRetired(s.To, to, cluster.MailDeadLetter) ||
		k.mayHappen(from, to, is(program.Cancel, program.CancelTree), withID(s.ID)) ||
		len(k.findCalls(is(program.CancelTree), cancelsAncestor)) > 0
}

// mayBeSkipped reports whether an event may have been skipped or withdrawn from a group between two times.
func (k *checker) mayBeSkipped(event *call, group string, from, to duration) bool {
	covers := func(c *call) bool { return c.Name == group && (c.For == 0 || event.begin.at <= c.position) }
	queued := program.Spec{ID: event.ID, Kind: program.Subscription(group, event.Kind)}
	return k.mayHappen(from, to, is(program.Skip), withKind(event.Kind), covers) || group != "" && k.mayBeWithdrawn(queued, from, to)
}

// mayBeMadeDeadLetter reports whether an operator may have moved a message to the dead letters before a time.
func (k *checker) mayBeMadeDeadLetter(handler, id string, before duration) bool {
	to := k.findSpec(id).To
	if id == program.CartMailbox {
		to = nameMember(1)
	}
	return k.mayHappen(0, before, is(program.DeadLetter), withKind(handler), withID(id)) ||
		k.mayBeDeadByRetirement(to, before)
}

// mayBeRepeatedEvent reports whether a run is that of an event which a rewind or a replay may have sent again.
func (k *checker) mayBeRepeatedEvent(r *run) bool {
	return r.group != "" && k.mayHappen(0, r.begin.at, is(program.Rewind, program.Replay))
}

// isFirstCreation reports whether a call has stored the message of its job, as opposed to finding the job there.
func (k *checker) isFirstCreation(c *call) bool {
	var deleted duration
	for _, d := range k.findAccepted(is(program.Delete), withID(c.ID)) {
		if d.end.before(c.begin) {
			deleted = d.begin.at
		}
	}
	return !slices.ContainsFunc(k.findCalls(creates, withID(c.ID)), func(other *call) bool {
		return other != c && other.begin.before(c.end) && k.settledAt(other) >= deleted
	})
}

// wasSignaled reports whether Signal has returned nil for the current job with an ID.
func (k *checker) wasSignaled(id, name string) bool {
	return slices.ContainsFunc(k.findAccepted(is(program.Signal), withID(id)), func(c *call) bool {
		return c.Name == name && !k.mayBeGone(id, c.begin.at, forever)
	})
}

func (k *checker) countDeadLetters(handler, id string) (n int) {
	for _, letter := range k.final.dead {
		if letter.Kind == handler && letter.ID == id {
			n++
		}
	}
	return n
}

// receiver is a handler that must get a message.
type receiver struct {
	handler   string
	group     string
	messageID string
	node      string // for a broadcast
}

func (k *checker) listReceivers(c *call) (all []receiver) {
	switch {
	case c.Do == program.Publish:
		for _, group := range program.ListGroups(c.Kind) {
			all = append(all, receiver{handler: program.Subscription(group, c.Kind), group: group, messageID: c.ID})
		}
	case c.To != program.Everyone:
		all = append(all, receiver{handler: c.Kind, messageID: c.ID})
	case k.Late == 0 || c.begin.at > k.findAllJoined(): // A node that has never joined gets no broadcast.
		for _, index := range k.listMembers(c.Kind) {
			if !c.Addresses(index) {
				continue
			}
			node := nameMember(index)
			all = append(all, receiver{handler: c.Kind, messageID: nameCopy(c.ID, node), node: node})
		}
	}
	return all
}

// listMembers returns the indexes of the members that have a handler.
func (k *checker) listMembers(handler string) (all []int) {
	for index := 1; index <= k.Nodes; index++ {
		if k.Handles(index, handler) {
			all = append(all, index)
		}
	}
	return all
}

// findAllJoined returns by when all members have joined for the first time, and know of each other.
func (k *checker) findAllJoined() duration {
	joined := k.Late + 10*second
	for _, f := range k.faults {
		if k.Late > 0 && f.from < joined {
			joined = max(joined, f.to+10*second)
		}
	}
	return joined
}
