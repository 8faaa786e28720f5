//go:build long

package comparison

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// An event is one line of the service's output.
type event struct {
	Text      string // empty if the event is only for the log
	Operation string // the operation that has caused the event, if any
	ID        string // set if the event should happen only once with this ID
	Counter   int    // the final value, if the event reports a counter
	Detail    string // not compared
}

// An observation is the unit of the comparison: both weeks should have it equally often.
type observation struct{ step, operation, text string }

func (o observation) String() string {
	if o.operation == "" {
		return o.text
	}
	return o.operation + ": " + o.text
}

const (
	// wholeWeek is the step of counters, because a process outlives several steps.
	wholeWeek = "the whole week"
	// teardown is not part of the story, so its events are only logged.
	teardown = "teardown"
)

// An entry is an event in the journal.
type entry struct {
	observation
	node   string
	author build
	count  int
	detail string
}

// journal records the events of one week.
type journal struct {
	log io.Writer

	mu            sync.Mutex
	step          string
	circumstances map[string]circumstances // by step
	entries       []entry
	seen          map[event]bool // the events that have an ID
}

func newJournal(log io.Writer) *journal {
	return &journal{log: log, circumstances: map[string]circumstances{}, seen: map[event]bool{}}
}

func (j *journal) logf(format string, args ...any) {
	_, _ = fmt.Fprintln(j.log, time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func (j *journal) beginStep(name string, c circumstances) {
	j.mu.Lock()
	defer j.mu.Unlock()

	j.logf("=== %s", name)
	j.step = name
	j.circumstances[name] = c
}

func (j *journal) record(node string, author build, e event) {
	j.mu.Lock()
	defer j.mu.Unlock()

	j.logf("%s %s %v", node, author, e)
	if e.Text == "" || j.step == teardown {
		return
	}
	if e.Text == "stalled" {
		j.circumstances[j.step] |= machineStalls
		return
	}

	o := observation{j.step, e.Operation, e.Text}
	switch {
	case e.Counter > 0:
		o.step = wholeWeek
	case j.seen[e]:
		o.text = "repeated " + e.Text
	case e.ID != "":
		j.seen[e] = true
	}
	j.entries = append(j.entries, entry{o, node, author, max(e.Counter, 1), e.ID + e.Detail})
}

func (j *journal) hasSeen(e event) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.seen[e]
}

// countInStep returns how many events of the current step begin with the prefix.
func (j *journal) countInStep(prefix string) (count int) {
	j.mu.Lock()
	defer j.mu.Unlock()

	for _, e := range j.entries {
		if e.step == j.step && strings.HasPrefix(e.text, prefix) {
			count++
		}
	}
	return count
}

// findLastReporter returns the node that has reported the text most recently.
func (j *journal) findLastReporter(text string) (node string) {
	j.mu.Lock()
	defer j.mu.Unlock()

	for _, e := range j.entries {
		if e.text == text {
			node = e.node
		}
	}
	return node
}
