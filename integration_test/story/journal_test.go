//go:build long

package story

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
)

// An event is one line of the service's output.
type event struct {
	Text      string    // empty if the event is only for the log
	Operation string    // the operation that has caused the event, if any
	ID        string    // set if the event should happen only once with this ID
	Counter   int       // the final value, if the event reports a counter
	Detail    string    // not compared
	Began     time.Time // set if the event reports the start of a handler, which is not compared either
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
	// tester is the node of the events that the test itself has observed.
	tester = "the test"

	timeFormat = "15:04:05.000"
)

// An entry is an event in the journal.
type entry struct {
	observation
	node   string
	author build
	count  int
	detail string
	at     time.Time
}

// An item is one message.
type item struct{ operation, id string }

// A run is the start of a handler.
type run struct {
	item
	node string
	at   time.Time
}

// journal records the events of one week.
type journal struct {
	log io.Writer

	mu            sync.Mutex
	step          string
	circumstances map[string]circumstances // by step
	entries       []entry
	runs          []run
	seen          map[event]bool // the events that have an ID
}

func newJournal(log io.Writer) *journal {
	return &journal{log: log, circumstances: map[string]circumstances{}, seen: map[event]bool{}}
}

func (j *journal) logf(format string, args ...any) {
	_, _ = fmt.Fprintln(j.log, time.Now().Format(timeFormat), fmt.Sprintf(format, args...))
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
	if !e.Began.IsZero() {
		j.runs = append(j.runs, run{item{e.Operation, e.ID}, node, e.Began})
	}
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
	j.entries = append(j.entries, entry{o, node, author, max(e.Counter, 1), e.ID + e.Detail, time.Now()})
}

func (j *journal) addIncident(title, detail string) {
	j.record(tester, "", event{Text: title, Detail: detail})
}

// Write receives the standard error of the processes, which should stay empty.
func (j *journal) Write(text []byte) (int, error) {
	j.addIncident("output on standard error", string(text))
	return len(text), nil
}

// read returns everything so far. The journal only appends, so the slices stay valid.
func (j *journal) read() ([]entry, []run) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clip(j.entries), slices.Clip(j.runs)
}

// listRuns returns the runs of an operation's handler.
func (j *journal) listRuns(operation string) []run {
	_, runs := j.read()
	return slices.DeleteFunc(slices.Clone(runs), func(r run) bool { return r.operation != operation })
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
