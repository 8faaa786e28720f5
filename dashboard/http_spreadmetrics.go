package dashboard

import (
	"maps"
	"slices"

	"github.com/catga/catga-go/cluster"
)

// writeSpreadMetrics writes the metrics of each spread. Keys are customer data and unbounded, so they are never labels.
func (m *metrics) writeSpreadMetrics(all []cluster.SpreadOverview) {
	type spread = cluster.SpreadOverview
	write := func(name, help string, value func(spread) float64) {
		m.writeFamily(name, "gauge", help)
		for _, s := range all {
			m.writeSample(name, value(s), "spread", s.Name)
		}
	}
	write("catga_spread_keys", "Keys in the longest list of a spread.", func(s spread) float64 { return float64(s.Keys) })
	write("catga_spread_failing", "Tasks that keep failing.", func(s spread) float64 { return float64(s.Failing) })
	write("catga_spread_blocked", "Tasks that keep waiting for their lock.", func(s spread) float64 { return float64(s.Blocked) })
	write("catga_spread_lists_differ", "1 if the nodes keep listing different keys.",
		func(s spread) float64 { return boolToFloat(s.ListsDiffer) })
	m.writeFamily("catga_spread_running", "gauge", "Tasks running on a node.")
	for _, s := range all {
		for _, node := range slices.Sorted(maps.Keys(s.Running)) {
			m.writeSample("catga_spread_running", float64(s.Running[node]), "spread", s.Name, "node", node)
		}
	}
}
