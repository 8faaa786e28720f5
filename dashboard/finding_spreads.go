package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
)

// This file presents the spreads and elections of Node.Overview as documents and findings. It has no clock and does no I/O.

// Spread describes how the tasks of a [cluster.Spread] are distributed. It omits their keys, which are customer data.
type Spread struct {
	Name        string         `json:"name"`
	Keys        int            `json:"keys"`         // length of the longest list
	Running     int            `json:"running"`      // tasks that are running
	Failing     int            `json:"failing"`      // tasks that keep failing
	Blocked     int            `json:"blocked"`      // tasks that keep waiting for their lock
	ListsDiffer bool           `json:"lists_differ"` // the nodes keep listing different keys
	Nodes       map[string]int `json:"nodes"`        // running tasks, by the ID of each node that takes part
}

func convertSpreads(all []cluster.SpreadOverview) []Spread {
	out := []Spread{}
	for _, s := range all {
		out = append(out, Spread{
			Name: s.Name, Keys: s.Keys, Running: sumCounts(s.Running), Failing: s.Failing, Blocked: s.Blocked,
			ListsDiffer: s.ListsDiffer, Nodes: s.Running,
		})
	}
	return out
}

// spreadProblem is a finding that a spread may have.
type spreadProblem struct {
	code     string
	applies  bool
	describe func(*State, cluster.SpreadOverview) Finding
}

func listSpreadProblems(o cluster.Overview, spread cluster.SpreadOverview) []spreadProblem {
	isKind := slices.ContainsFunc(o.Kinds, func(k cluster.KindOverview) bool { return k.Kind == spread.Name && k.Nodes > 0 })
	return []spreadProblem{
		{codeSpreadListsDiffer, spread.ListsDiffer, describeDifferentLists},
		{codeSpreadTaskFailing, spread.Failing > 0, describeFailingTasks},
		{codeSpreadTaskBlocked, spread.Blocked > 0, describeBlockedTasks},
		{codeSpreadNamedLikeKind, isKind, describeAmbiguousName},
	}
}

func spreadFindings(s *State) (out []Finding) {
	for _, spread := range s.evidence.all().Spreads {
		for _, problem := range listSpreadProblems(s.evidence.all().Overview, spread) {
			if !problem.applies {
				continue
			}
			f := problem.describe(s, spread)
			f.Level = "warn"
			f.Code = problem.code
			f.Subject = spread.Name
			f.Since = cmp.Or(s.evidence.conditions[problem.code+" "+spread.Name], s.Time)
			f.Lasts = true
			out = append(out, f)
		}
	}
	return out
}

func describeDifferentLists(_ *State, spread cluster.SpreadOverview) Finding {
	nodes := slices.SortedFunc(maps.Keys(spread.Listed), func(a, b string) int {
		return cmp.Or(cmp.Compare(spread.Listed[a], spread.Listed[b]), strings.Compare(a, b))
	})
	fewest, most := nodes[0], nodes[len(nodes)-1]
	detail := "Each node lists " + formatCount(spread.Keys, "key") + ", but not the same."
	if spread.Listed[fewest] < spread.Keys {
		detail = fmt.Sprintf("%s lists %s, and %s lists %s.",
			fewest, formatCount(spread.Listed[fewest], "key"), most, formatCount(spread.Keys, "key"))
	}
	return Finding{
		Title:  "The nodes list different keys for " + spread.Name,
		Detail: detail + " A key runs only if its owner lists it. With Tasks.Assign, the node of each key must match too.",
		fix:    "# Pass the same list to Tasks.Set, or the same map to Tasks.Assign, on every node, and check that each can still load it.\ncatga owners",
	}
}

func describeFailingTasks(s *State, spread cluster.SpreadOverview) Finding {
	return Finding{
		Title: "A task of " + spread.Name + " keeps failing",
		Detail: "This affects " + formatCount(spread.Failing, "task") + "." + describeTaskExample(s, spread.FailingKey) +
			describeLastError(s, spread.LastError) + " Failed tasks are retried with backoff.",
		fix: "# Fix the cause, or remove the key from the list. Search the log of " + spread.FailingNode +
			" for \"task failed\".\ncatga owners",
	}
}

func describeBlockedTasks(s *State, spread cluster.SpreadOverview) Finding {
	return Finding{
		Title: "A task of " + spread.Name + " cannot start",
		Detail: "This affects " + formatCount(spread.Blocked, "task") + "." + describeTaskExample(s, spread.BlockedKey) +
			" Its previous run has not returned after it was canceled, or NATS does not store its lock.",
		fix: "# Make the task return when its context is canceled, and restart the node that still runs it.\ncatga owners",
	}
}

func describeAmbiguousName(_ *State, spread cluster.SpreadOverview) Finding {
	return Finding{
		Title:  spread.Name + " is both a spread and a kind",
		Detail: "View.Owner chooses among the nodes of the spread, and ignores those that handle the kind.",
		fix:    "# Rename the spread.\ncatga owners",
	}
}

// describeTaskExample returns a sentence with a leading space, or nothing if the viewer may not see keys.
func describeTaskExample(s *State, key string) string {
	if !s.revealed {
		return ""
	}
	return fmt.Sprintf(" One example is the key %.200q.", key)
}

// electionFindings reports the leader functions that keep failing.
func electionFindings(s *State) (out []Finding) {
	for _, e := range s.evidence.all().FailingElections {
		out = append(out, Finding{
			Level: "bad", Code: codeLeaderFailing, Title: "The leader of " + e.Name + " keeps failing", Subject: e.Name,
			Since: s.evidence.since("leader " + e.Name), Lasts: true,
			Detail: "Its function has failed several times in a row on " + e.Node + "." + describeLastError(s, e.LastError) +
				" It is restarted with backoff.",
			fix: "# Fix the cause. Search the log of " + e.Node + " for \"leader function failed\".\ncatga owners",
		})
	}
	return out
}
