package gauges

import (
	"maps"
	"slices"
)

// Finding has the fields of a dashboard.Finding that become labels.
type Finding struct{ Code, Level, Role, Subject string }

func describeFindings() Metric {
	return gauge("catga_findings", "catga.findings", "{finding}", "Findings of catga status; absent while there are none.")
}

// CountFindings returns the metric of the findings.
func CountFindings(all []Finding) Family {
	counts := map[[4]string]float64{}
	for _, f := range all {
		counts[[4]string{f.Code, f.Level, f.Role, f.Subject}]++
	}
	family := Family{Metric: describeFindings()}
	for _, l := range slices.SortedFunc(maps.Keys(counts), func(a, b [4]string) int { return slices.Compare(a[:], b[:]) }) {
		family.Samples = append(family.Samples, Sample{counts[l], []string{"code", l[0], "level", l[1], "role", l[2], "subject", l[3]}})
	}
	return family
}
