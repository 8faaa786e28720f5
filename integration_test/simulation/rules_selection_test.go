package simulation

import (
	"fmt"
	"slices"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

var selectionRules = []rule{
	{
		"any-changes", jobsSource,
		"Every later run of a handler gets the same case and the same value from AwaitAny.",
		(*checker).checkDecisions,
	},
	{
		"any-not-ready", jobsSource,
		"AwaitAny returns a case that is ready, or a timeout that has passed.",
		(*checker).checkWinnersAreReady,
	},
	{
		"any-wins-twice", jobsSource,
		"A signal, a job or a pushed value wins only one wait.",
		(*checker).checkWinnersAreConsumed,
	},
	{
		"any-overtakes", jobsSource,
		"Values are received in the order in which they were stored, and before a later signal or timeout.",
		(*checker).checkArrivalOrder,
	},
	{
		"push-lost", jobsSource,
		"If Push returns nil, the job receives the value, or its timeline says that it has not.",
		(*checker).checkPushesAreAccountedFor,
	},
}

// caseOf returns the case of a wait that a push or a signal makes ready.
func caseOf(c *call) string { return string(c.Do) + " " + c.Name }

// carries selects the calls that have sent what a wait has received.
func carries(m mark) filter {
	return func(c *call) bool {
		return (c.ID == m.run.ID || c.ID == m.run.messageID) && caseOf(c) == m.winner && c.value == m.value
	}
}

// listDecisions returns what AwaitAny has returned to a run before a moment.
func (k *checker) listDecisions(r *run, until stamp) (all []mark) {
	for m := range k.listMarks(anyEnds) {
		if m.run == r && m.before(until) {
			all = append(all, m)
		}
	}
	return all
}

// listPending returns the accepted pushes and signals that a run has not received before a mark.
func (k *checker) listPending(m mark) []*call {
	id := m.run.messageID
	received := k.listDecisions(m.run, m.stamp)
	return k.findAccepted(is(program.Push, program.Signal), withID(id), func(c *call) bool {
		isReceived := slices.ContainsFunc(received, func(d mark) bool { return carries(d)(c) })
		return !isReceived && !k.mayBeGone(id, min(c.begin.at, m.run.begin.at), max(c.end.at, m.run.end.at))
	})
}

func (k *checker) checkDecisions() {
	for m := range k.listMarks(anyEnds) {
		if first, found := k.findEarlierMark(m, anyEnds); found && k.finds(first.winner != m.winner || first.value != m.value) {
			k.fail("wait %s of %s got %s (%d) at %v, and gets %s (%d) at %v",
				m.name, m.run.messageID, first.winner, first.value, first.stamp, m.winner, m.value, m.stamp)
		}
	}
}

// earlyTimer is how much too early the timer of a wait may end it.
const earlyTimer = 100 * millisecond

func (k *checker) checkWinnersAreReady() {
	for m := range k.listMarks(anyEnds) {
		id := m.run.messageID
		var isReady bool
		switch child, isJob := strings.CutPrefix(m.winner, "job "); {
		case isJob:
			isReady = k.mayHaveEnded(child, m.stamp)
		case m.winner == timedOut:
			began, _ := k.findEarlierMark(m, anyBegins)
			isReady = k.mayBeGone(id, 0, m.at) || m.at >= began.at+m.timeout-earlyTimer
		default:
			isReady = k.mayHappen(0, m.at, carries(m))
		}
		if k.finds(!isReady) {
			k.fail("wait %s of %s gets %s (%d) at %v", m.name, id, m.winner, m.value, m.stamp)
		}
	}
}

func (k *checker) checkWinnersAreConsumed() {
	for m := range k.listMarks(anyEnds) {
		for _, earlier := range k.listDecisions(m.run, m.stamp) {
			if k.finds(m.winner != timedOut && earlier.winner == m.winner && earlier.value == m.value) {
				k.fail("%s (%d) wins the waits %s and %s of %s", m.winner, m.value, earlier.name, m.name, m.run.messageID)
			}
		}
	}
}

func (k *checker) checkArrivalOrder() {
	for m := range k.listMarks(anyEnds) {
		var earliest duration // when the winner can have become ready
		if sent := k.findCalls(carries(m)); len(sent) > 0 {
			earliest = sent[0].begin.at
		} else if began, found := k.findEarlierMark(m, anyBegins); found && m.winner == timedOut {
			earliest = min(began.at+m.timeout-earlyTimer, m.at) // After a deletion, the mark can be that of a replay.
		}
		for _, c := range k.listPending(m) {
			if k.finds(c.end.at < earliest && !carries(m)(c)) {
				k.fail("%s (%d) to %s returned nil at %v, but wait %s gets %s (%d) at %v",
					caseOf(c), c.value, c.ID, c.end, m.name, m.winner, m.value, m.stamp)
			}
		}
	}
}

func (k *checker) checkPushesAreAccountedFor() {
	for _, c := range k.findAccepted(is(program.Push)) {
		j := k.final.jobs[c.ID]
		if j.ID != c.ID || !j.State.Ended() || k.mayBeGone(c.ID, 0, k.final.end) {
			continue
		}
		inQueue := func(other *call) bool { return other.ID == c.ID && caseOf(other) == caseOf(c) }
		least, most := countValues(k.findAccepted(inQueue)), countValues(k.findCalls(inQueue, k.mayHaveActed))
		received, dropped := countInTimeline(k.final.timelines[c.ID], c.Name)
		seen := map[int]bool{}
		for m := range k.listMarks(anyEnds) {
			if m.run.messageID == c.ID && m.winner == caseOf(c) {
				seen[m.value] = true
			}
		}
		k.countCase()
		switch {
		// A job that does not succeed can end between the checkpoint of a wait and its return.
		case received+dropped < least, j.State == jobs.Done && len(seen)+dropped < least:
			k.fail("%s has accepted %d values for %s and seen %d, and its timeline has %d as received and %d as dropped",
				c.ID, least, c.Name, len(seen), received, dropped)
		case received+dropped > most:
			k.failAs("-miscounted", "%s has got at most %d values for %s, but its timeline has %d as received and %d as dropped",
				c.ID, most, c.Name, received, dropped)
		}
	}
}

// countValues counts a repeated push once.
func countValues(pushes []*call) int {
	values := map[int]bool{}
	for _, c := range pushes {
		values[c.value] = true
	}
	return len(values)
}

func countInTimeline(timeline []jobs.Event, queue string) (received, dropped int) {
	for _, e := range timeline {
		switch {
		case e.Type == jobs.EventReceived && e.Name == "push "+queue:
			received++
		case e.Type == jobs.EventDropped && e.Name == queue:
			var n int
			_, _ = fmt.Sscanf(e.Error, "the job has not received the last %d", &n) // Any other text counts as none.
			dropped += n
		}
	}
	return received, dropped
}

// findFirstCase returns by when the wait of AwaitAny that has suspended a run is over.
func (k *checker) findFirstCase(m mark, hasUnknownCalls bool) duration {
	suspension := m.run.end.at
	due := suspension + m.timeout
	for _, c := range k.listPending(m) {
		due = min(due, c.end.at)
	}
	won := k.listDecisions(m.run, m.stamp)
	for _, child := range m.children {
		if !hasUnknownCalls && !slices.ContainsFunc(won, func(d mark) bool { return d.winner == "job "+child }) {
			due = min(due, k.findJobEnd(child))
		}
	}
	return max(due, suspension)
}
