package simulation

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// playInTestKit runs a program in package clustertest, in which time passes only through Advance.
func (w *world) playInTestKit() {
	t := &earlyCleanup{TB: w.t}
	defer t.cleanUp()
	kit := clustertest.New(t)
	for index := range w.Nodes + 1 {
		p := &process{index: index, id: nameMember(index), isReady: true}
		w.processes[index] = p
		kit.Join(w.configure(p), func(n *cluster.Node) {
			if p.node = n; index != observer {
				w.register(p)
			}
		})
	}
	advance := func(d duration) {
		_ = w.recordCall(w.findLive(observer), &call{Do: program.Advance, For: d}, func() error {
			kit.Advance(d.Std())
			return nil
		})
	}
	for _, op := range w.Ops {
		if op.Wait > 0 {
			advance(op.Wait)
		}
		w.perform(op)
	}
	for step := second; step < hour; step *= 2 {
		advance(step)
	}
	w.awaitRest()
}

// earlyCleanup stops a cluster before the end of the test, when the worker looks for leaked goroutines.
type earlyCleanup struct {
	testing.TB
	cleanups []func()
}

func (t *earlyCleanup) Cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

func (t *earlyCleanup) cleanUp() {
	for _, f := range slices.Backward(t.cleanups) {
		f()
	}
}

const advanceSource = "messaging.md#delay-a-message"

var advanceRules = []rule{
	{
		"advance-misses", advanceSource,
		"Advance delivers the delayed messages, retries and timers that fall due, including those that they cause in turn.",
		(*checker).checkAdvancesDeliver,
	},
	{
		"advance-overshoots", advanceSource,
		"Advance delivers nothing that is due later.",
		(*checker).checkAdvancesStop,
	},
}

// appliesToTestKit reports whether a rule holds although Advance skips time.
func (r rule) appliesToTestKit() bool {
	return !slices.Contains([]string{"runs-early", "delay-cut-short", "wait-ends-early"}, r.name) && !strings.HasPrefix(r.name, "stalls-")
}

// findSkipped returns how much time Advance has skipped at a moment. Within a call, only the bounds are known.
func (k *checker) findSkipped(at stamp) (least, most duration) {
	for _, c := range k.findCalls(is(program.Advance)) {
		if c.end.before(at) {
			least += c.For
		}
		if c.begin.before(at) {
			most += c.For
		}
	}
	return least, most
}

// delayedRun is a run that had to wait for a time.
type delayedRun struct {
	*run
	since stamp
	delay duration
}

// listDelayedRuns returns the runs that follow a send, a failure, a snooze or a sleep in a program with Advance.
func (k *checker) listDelayedRuns() (all []delayedRun) {
	if !k.Advances {
		return nil
	}
	add := func(messageID, handler string, since stamp, delay duration) {
		if next := k.findNextRun(messageID, handler, since); next != nil {
			all = append(all, delayedRun{next, since, delay})
		}
	}
	for _, c := range k.listFirstCreations() {
		for _, to := range k.listReceivers(c) {
			add(to.messageID, to.handler, c.begin, c.After)
		}
	}
	lastWaits := map[*run]mark{}
	for m := range k.listMarks(waitBegins, awaitBegins) {
		lastWaits[m.run] = m
	}
	for _, r := range k.runs {
		switch m := lastWaits[r]; {
		case r.outcome == snoozed, r.outcome == failed && !r.dies():
			add(r.messageID, r.handler, r.end, cmp.Or(r.delay, k.Backoff))
		case r.outcome == suspended && m.what == waitBegins:
			add(r.messageID, r.handler, r.end, m.timeout)
		}
	}
	return all
}

// advancePrecision allows for the time that passes between the operations of a test.
const advancePrecision = 100 * millisecond

func (k *checker) checkAdvancesDeliver() {
	for _, r := range k.listDelayedRuns() {
		_, from := k.findSkipped(r.since)
		if to, _ := k.findSkipped(r.begin); k.finds(to-from > r.delay+advancePrecision) {
			k.fail("%s has to wait for %v, but has not run after Advance has skipped %v", r.messageID, r.delay, to-from)
		}
	}
}

func (k *checker) checkAdvancesStop() {
	for _, r := range k.listDelayedRuns() {
		from, _ := k.findSkipped(r.since)
		_, to := k.findSkipped(r.begin)
		if passed := to - from + r.begin.at - r.since.at; k.finds(passed < r.delay-advancePrecision) {
			k.fail("%s has to wait for %v, but runs after %v", r.messageID, r.delay, passed)
		}
	}
}
