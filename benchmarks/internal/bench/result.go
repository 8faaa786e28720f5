package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

// Result is the outcome of one case, and one line of output.
type Result struct {
	Suite string `json:"suite"`
	Case  string `json:"case"`
	// Nodes is the size of the cluster, or 0 if it is irrelevant.
	Nodes   int    `json:"nodes,omitempty"`
	Servers int    `json:"servers,omitempty"`
	Unit    string `json:"unit"`
	// Ours is the median of the samples.
	Ours    float64  `json:"ours"`
	Min     float64  `json:"min"`
	Max     float64  `json:"max"`
	P95     *float64 `json:"p95,omitempty"`
	Samples int      `json:"samples"`
	// Peer names the baseline that was measured in the same run. It is empty if there is none.
	Peer      string   `json:"peer,omitempty"`
	Theirs    *float64 `json:"theirs,omitempty"`
	TheirsMin *float64 `json:"theirs_min,omitempty"`
	TheirsMax *float64 `json:"theirs_max,omitempty"`
	Ratio     *float64 `json:"ratio,omitempty"`
	// OursUsed and TheirsUsed are nil if resource usage was not measured.
	OursUsed   *Used `json:"ours_used,omitempty"`
	TheirsUsed *Used `json:"theirs_used,omitempty"`
	// Growth is set only by suites that compare two input sizes. Ours is then the highest of its ratios.
	Growth *Growth `json:"growth,omitempty"`
	// LowerIsBetter reports whether a lower value, and so a ratio below 1, is an improvement.
	LowerIsBetter bool `json:"lower_is_better"`
	// Note explains how to interpret the value.
	Note string `json:"note,omitempty"`
}

// Used is the combined resource usage of one contender's clients and server.
type Used struct {
	// CPU is the processor time for 1,000 jobs, in milliseconds.
	CPU float64 `json:"cpu_ms_per_1000"`
	// ClientCPU is the part of CPU that the clients have used.
	ClientCPU float64 `json:"client_cpu_ms_per_1000"`
	// Memory is in megabytes.
	Memory float64 `json:"mb"`
}

// String formats the usage for the table.
func (u Used) String() string {
	return fmt.Sprintf("%.0f + %.0f µs CPU per job in servers + client, %.0f MB", u.CPU-u.ClientCPU, u.ClientCPU, u.Memory)
}

// Of returns r with the statistics of samples filled in. It does not modify samples.
func (r Result) Of(samples []float64) Result {
	if len(samples) == 0 {
		return r
	}
	sorted := slices.Sorted(slices.Values(samples))
	r.Ours, r.Min, r.Max, r.Samples = Median(sorted), sorted[0], sorted[len(sorted)-1], len(sorted)
	if len(sorted) >= 10 {
		p := Percentile(sorted, 95)
		r.P95 = &p
	}
	return r
}

// Beside returns r with the statistics of a peer's samples and the ratio of the two medians.
func (r Result) Beside(peer string, samples []float64) Result {
	if len(samples) == 0 {
		return r
	}
	sorted := slices.Sorted(slices.Values(samples))
	theirs, least, most := Median(sorted), sorted[0], sorted[len(sorted)-1]
	r.Peer, r.Theirs, r.TheirsMin, r.TheirsMax = peer, &theirs, &least, &most
	if theirs != 0 {
		ratio := r.Ours / theirs
		r.Ratio = &ratio
	}
	return r
}

// Median returns the median of sorted, which must not be empty.
func Median(sorted []float64) float64 {
	n := len(sorted)
	if n%2 == 1 {
		return sorted[n/2]
	}
	return (sorted[n/2-1] + sorted[n/2]) / 2
}

// Percentile returns the p-th percentile of sorted, using the nearest-rank method.
func Percentile(sorted []float64, p float64) float64 {
	rank := int(p/100*float64(len(sorted)) + 0.999999)
	return sorted[min(max(rank, 1), len(sorted))-1]
}

// Printer writes each result as soon as it is available. It is safe for concurrent use.
type Printer struct {
	mu     sync.Mutex
	w      io.Writer
	json   bool
	titled bool
	all    []Result
}

// NewPrinter returns a Printer that writes JSON lines if asJSON is set, and otherwise a table.
func NewPrinter(w io.Writer, asJSON bool) *Printer { return &Printer{w: w, json: asJSON} }

// Results returns the results printed so far.
func (p *Printer) Results() []Result {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.all)
}

// Print writes one result.
func (p *Printer) Print(r Result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = append(p.all, r)
	if p.json {
		line, err := json.Marshal(r)
		if err != nil {
			panic(err) // A value is NaN or infinite, which is a bug in the suite.
		}
		fmt.Fprintf(p.w, "%s\n", line)
		return
	}
	if r.Growth != nil {
		if !p.titled {
			p.titled = true
			printGrowthHeader(p.w, r.Growth)
		}
		printGrowthRow(p.w, r)
		return
	}
	if !p.titled {
		p.titled = true
		fmt.Fprintf(p.w, "%-28s %6s %-6s %12s %12s %12s %8s  %s\n", "case", "nodes", "unit", "ours", "min", "max", "samples", "peer")
	}
	var peer strings.Builder
	if r.Theirs != nil {
		fmt.Fprintf(&peer, "%s %.4g", r.Peer, *r.Theirs)
		if r.Ratio != nil {
			fmt.Fprintf(&peer, ", ratio %.3f", *r.Ratio)
		}
	}
	if r.OursUsed != nil && r.TheirsUsed != nil {
		fmt.Fprintf(&peer, "; ours: %v; theirs: %v", r.OursUsed, r.TheirsUsed)
	}
	if r.Note != "" {
		if peer.Len() > 0 {
			peer.WriteString("; ")
		}
		peer.WriteString(r.Note)
	}
	fmt.Fprintf(p.w, "%-28s %6d %-6s %12.4g %12.4g %12.4g %8d  %s\n", r.Case, r.Nodes, r.Unit, r.Ours, r.Min, r.Max, r.Samples, peer.String())
}
