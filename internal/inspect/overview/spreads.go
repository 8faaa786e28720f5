package overview

import (
	"maps"
	"slices"

	"github.com/catga/catga-go/internal/inspect/spreads"
	"github.com/catga/catga-go/routing/stats"
)

// summarizeSpreads returns the spreads that the members have reported, sorted by name.
func summarizeSpreads(answers map[string]Answer) (all []stats.SpreadOverview) {
	byName := map[string]map[string]spreads.Report{}
	for node, r := range answers {
		for name, report := range r.Spreads {
			if byName[name] == nil {
				byName[name] = map[string]spreads.Report{}
			}
			byName[name][node] = report
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, spreads.Summarize(name, byName[name]))
	}
	return all
}

// listFailingElections returns one entry for each election, sorted by name.
func listFailingElections(answers map[string]Answer) (all []stats.FailingElection) {
	byName := map[string]stats.FailingElection{}
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		for name, text := range answers[node].FailingLeads {
			byName[name] = stats.FailingElection{Name: name, Node: node, LastError: text}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, byName[name])
	}
	return all
}
