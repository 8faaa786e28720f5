package spreads

import (
	"cmp"
	"maps"
	"slices"

	"github.com/catga/catga-go/routing/stats"
)

// This file has no clock and does no I/O.

// Report is the state of one spread on one node. It is sent as JSON.
type Report struct {
	Keys    int
	Running int
	// RecentLists has the digests of the lists that the node has had during the last gracePeriod. It is empty if the
	// node has not taken part for that long.
	RecentLists []uint64 `json:",omitempty"`
	Blocked     int      `json:",omitempty"`
	BlockedKey  string   `json:",omitempty"`
	Failing     int      `json:",omitempty"`
	FailingKey  string   `json:",omitempty"`
	LastError   string   `json:",omitempty"`
}

// Summarize combines the reports of one spread, which are indexed by node ID.
func Summarize(name string, reports map[string]Report) stats.SpreadOverview {
	s := stats.SpreadOverview{Name: name, Listed: map[string]int{}, Running: map[string]int{}, ListsDiffer: lackCommonList(reports)}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		r := reports[node]
		s.Keys = max(s.Keys, r.Keys)
		s.Listed[node] = r.Keys
		s.Running[node] = r.Running
		s.Blocked += r.Blocked
		s.BlockedKey = cmp.Or(s.BlockedKey, r.BlockedKey)
		if s.Failing == 0 && r.Failing > 0 {
			s.FailingKey, s.FailingNode, s.LastError = r.FailingKey, node, r.LastError
		}
		s.Failing += r.Failing
	}
	return s
}

// lackCommonList compares recent lists rather than current ones, because nodes load a change at different moments.
func lackCommonList(reports map[string]Report) bool {
	var common []uint64
	for _, r := range reports {
		if len(r.RecentLists) == 0 {
			continue
		}
		if common == nil {
			common = slices.Clone(r.RecentLists)
		}
		common = slices.DeleteFunc(common, func(digest uint64) bool { return !slices.Contains(r.RecentLists, digest) })
		if len(common) == 0 {
			return true
		}
	}
	return false
}
