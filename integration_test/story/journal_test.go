//go:build long

package story

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

// The messages that the service logs for the test.
const (
	handling     = "handling"
	termBegins   = "term begins"
	termEnds     = "term ends"
	reconnecting = "reconnecting"
)

// An incidentPattern is a prefix of the titles of incidents. These are the only ones that any step may cause.
type incidentPattern string

const (
	newConnection       incidentPattern = "new connection"
	reconnect           incidentPattern = "reconnect"
	slowdown            incidentPattern = "slowdown"
	redelivery          incidentPattern = "redelivery"
	missedCall          incidentPattern = "undelivered call to a particular node"
	taskMoved           incidentPattern = "ended term of a task"
	leaderMoved         incidentPattern = "ended term of a leader"
	deadLetterWarning   incidentPattern = "warning: a message is a dead letter"
	absentServerWarning incidentPattern = "warning: this copy is a client, and a server in Cluster.Peers is not running"
)

// finding takes a code, which its subject may follow.
func finding(code string) incidentPattern { return incidentPattern("finding " + code) }

// An item is one message, or one name for which nodes hold terms.
type item struct{ feature, id string }

// A run is the start of a handler or of a term.
type run struct {
	item
	process string
	at      time.Time
}

// A page holds the events of one step.
type page struct {
	incidents map[string][]string // the details of each title
	latencies map[string][]time.Duration
	runs      []run
}

func newPage() page {
	return page{incidents: map[string][]string{}, latencies: map[string][]time.Duration{}}
}

// journal records what the processes, their users and the monitor report.
type journal struct {
	log io.Writer

	mu      sync.Mutex
	page    page
	pending map[item]time.Time // the requests without a response
	sent    map[item]time.Time
	handled map[item][]run
	terms   map[string][]item // the terms that each process holds
}

func newJournal(log io.Writer) *journal {
	return &journal{
		log:     log,
		page:    newPage(),
		pending: map[item]time.Time{},
		sent:    map[item]time.Time{},
		handled: map[item][]run{},
		terms:   map[string][]item{},
	}
}

func (j *journal) logf(format string, args ...any) {
	_, _ = fmt.Fprintln(j.log, timestamp(), fmt.Sprintf(format, args...))
}

func timestamp() string { return time.Now().Format("15:04:05.000") }

func (j *journal) addIncident(title, detail string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.addIncidentLocked(title, detail)
}

func (j *journal) addIncidentLocked(title, detail string) {
	j.logf("%s: %s", title, detail)
	j.page.incidents[title] = append(j.page.incidents[title], timestamp()+" "+detail)
}

// Write receives the standard error of the processes, which should stay empty.
func (j *journal) Write(text []byte) (int, error) {
	j.addIncident("output on standard error", string(text))
	return len(text), nil
}

func (j *journal) addSend(feature, id string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.sent[item{feature, id}] = time.Now()
}

// timeRequest records the latency of a request on the page on which it begins.
func (j *journal) timeRequest(operation, id string, request func()) {
	key := item{operation, id}
	j.mu.Lock()
	j.pending[key] = time.Now()
	j.mu.Unlock()
	request()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.stopTiming(key)
}

func (j *journal) stopTiming(request item) {
	if began, ok := j.pending[request]; ok {
		j.page.latencies[request.feature] = append(j.page.latencies[request.feature], time.Since(began))
		delete(j.pending, request)
	}
}

func (j *journal) addLogLine(process, text string) {
	j.logf("%s %s", process, text)
	var line struct {
		Time                      time.Time
		Level, Msg, Feature, Item string
	}
	err := json.Unmarshal([]byte(text), &line)
	r := run{item{line.Feature, line.Item}, process, line.Time}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case err != nil || line.Level != "INFO":
		j.addIncidentLocked("warning: "+line.Msg, process+" "+text)
	case line.Msg == reconnecting:
		j.addIncidentLocked(string(reconnect), process)
	case line.Msg == handling:
		j.addHandlerRun(r)
	case line.Msg == termBegins:
		j.page.runs = append(j.page.runs, r)
		j.terms[process] = append(j.terms[process], r.item)
	case line.Msg == termEnds:
		j.addIncidentLocked("ended term of a "+r.feature, r.id+" on "+process)
		j.terms[process] = slices.DeleteFunc(j.terms[process], func(held item) bool { return held == r.item })
	}
}

func (j *journal) addHandlerRun(r run) {
	isForAll := r.feature == "broadcast" || r.feature == "topic"
	for _, earlier := range j.handled[r.item] {
		if !isForAll || earlier.process == r.process {
			j.addIncidentLocked(string(redelivery)+": "+r.feature, fmt.Sprintf("%s on %s, %v after %s",
				r.id, r.process, r.at.Sub(earlier.at), earlier.process))
		}
	}
	if operations[r.feature] != nil && len(j.handled[r.item]) == 0 {
		name := r.feature + " delivery"
		j.page.latencies[name] = append(j.page.latencies[name], r.at.Sub(j.sent[r.item]))
	}
	j.handled[r.item] = append(j.handled[r.item], r)
	j.page.runs = append(j.page.runs, r)
}

// turnPage returns the current page, and begins a new one.
func (j *journal) turnPage() page {
	j.mu.Lock()
	defer j.mu.Unlock()
	for request := range j.pending { // Otherwise the slowest requests would not count.
		j.stopTiming(request)
	}
	full := j.page
	j.page = newPage()
	return full
}

// listRuns returns the runs of a feature on the current page.
func (j *journal) listRuns(feature string) []run {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(j.page.runs), func(r run) bool { return r.feature != feature })
}

// listAllRuns returns the handler runs of a feature on all pages.
func (j *journal) listAllRuns(feature string) (all []run) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for handled, runs := range j.handled {
		if handled.feature == feature {
			all = append(all, runs...)
		}
	}
	return all
}

// listTerms returns the sorted names for which a process holds a term.
func (j *journal) listTerms(process, feature string) (names []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, held := range j.terms[process] {
		if held.feature == feature {
			names = append(names, held.id)
		}
	}
	slices.Sort(names)
	return names
}

func (j *journal) countSent(feature string) (count int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for sent := range j.sent {
		if sent.feature == feature {
			count++
		}
	}
	return count
}

// listUnhandled returns the messages of some features that a process has not handled, or with "" that none has.
func (j *journal) listUnhandled(process string, features ...string) (missing []item) {
	j.mu.Lock()
	defer j.mu.Unlock()
	counts := func(r run) bool { return process == "" || r.process == process }
	for sent := range j.sent {
		if slices.Contains(features, sent.feature) && !slices.ContainsFunc(j.handled[sent], counts) {
			missing = append(missing, sent)
		}
	}
	return missing
}

// findLongestGap returns the longest time without a run of a feature since its first one, if there was one.
func (j *journal) findLongestGap(feature string) (longest time.Duration, ok bool) {
	times := []time.Time{time.Now()}
	for _, r := range j.listAllRuns(feature) {
		times = append(times, r.at)
	}
	slices.SortFunc(times, time.Time.Compare)
	for i, at := range times[1:] {
		longest = max(longest, at.Sub(times[i]))
	}
	return longest, len(times) > 1
}
