//go:build long

package story

import (
	"fmt"
	"iter"
	"slices"
)

// An incidentPattern is a prefix of the titles of incidents. These are the only ones that any step may cause.
type incidentPattern string

const (
	newConnection       incidentPattern = "new connection"
	reconnect           incidentPattern = "reconnecting"
	slowdown            incidentPattern = "slowdown"
	redelivery          incidentPattern = "redelivery"
	missedCall          incidentPattern = "undelivered call to a particular node"
	taskMoved           incidentPattern = "task canceled"
	leaderMoved         incidentPattern = "leader canceled"
	deadLetterWarning   incidentPattern = "WARN a message is a dead letter"
	absentServerWarning incidentPattern = "WARN this copy is a client, and a server in Cluster.Peers is not running"
)

// finding takes a code, which its subject may follow.
func finding(code string) incidentPattern { return incidentPattern("finding " + code) }

// routine matches the events of the service that are no incident.
var routine = startsWith(`task started|leader started|Run returned <nil>|Close returned`)

// A page is the part of the journal that belongs to one step.
type page struct {
	entries     []entry
	runs        []run
	earlierRuns []run
}

// listIncidents returns the details of each title.
func (p page) listIncidents() map[string][]string {
	all := map[string][]string{}
	for _, e := range p.entries {
		if !routine.MatchString(e.text) {
			all[e.text] = append(all[e.text], fmt.Sprintf("%s %s: %s", e.at.Format(timeFormat), e.node, e.detail))
		}
	}

	for r, earlier := range p.pairRuns() {
		isForAll := r.operation == "broadcast" || r.operation == "topic"
		for _, e := range earlier {
			if !isForAll || e.node == r.node {
				title := string(redelivery) + ": " + r.operation
				all[title] = append(all[title], fmt.Sprintf("%s on %s, %v after %s", r.id, r.node, r.at.Sub(e.at), e.node))
			}
		}
	}
	return all
}

func (p page) listFirstRuns() (first []run) {
	for r, earlier := range p.pairRuns() {
		if len(earlier) == 0 {
			first = append(first, r)
		}
	}
	return first
}

// pairRuns yields each run of the page with the earlier runs of the same message.
func (p page) pairRuns() iter.Seq2[run, []run] {
	return func(yield func(run, []run) bool) {
		byItem := map[item][]run{}
		for i, r := range slices.Concat(p.earlierRuns, p.runs) {
			if i >= len(p.earlierRuns) && !yield(r, byItem[r.item]) {
				return
			}
			byItem[r.item] = append(byItem[r.item], r)
		}
	}
}

func (p page) listRuns(operation string) []run {
	return slices.DeleteFunc(slices.Clone(p.runs), func(r run) bool { return r.operation != operation })
}
