package bench

import (
	"fmt"
	"io"
	"slices"
)

// Growth compares the cost of one operation at two input sizes.
type Growth struct {
	// Small and Large are the two sizes, and Of is what they count, such as "keys".
	Small int    `json:"small"`
	Large int    `json:"large"`
	Of    string `json:"of"`
	// Figures are the same, and in the same order, for all results of a suite.
	Figures []Figure `json:"figures"`
}

// Figure is one measured quantity at both sizes of a Growth.
type Figure struct {
	Name  string  `json:"name"`
	Unit  string  `json:"unit"`
	Small float64 `json:"small"`
	Large float64 `json:"large"`
	// Floor is the value below which the quantity is noise.
	Floor float64 `json:"floor"`
	// Ratio is Large divided by the greater of Small and Floor.
	Ratio float64 `json:"ratio"`
}

// NewFigure returns the Figure for the medians of two sets of samples. floor must be positive.
func NewFigure(name, unit string, floor float64, small, large []float64) Figure {
	f := Figure{Name: name, Unit: unit, Floor: floor}
	f.Small, f.Large = Median(slices.Sorted(slices.Values(small))), Median(slices.Sorted(slices.Values(large)))
	f.Ratio = f.Large / max(f.Small, floor)
	return f
}

// String returns the ratio and the value at the large size. A star marks a ratio that is relative to the floor, and a
// dash replaces the ratio if both values are below the floor.
func (f Figure) String() string {
	ratio := fmt.Sprintf("%.1fx", f.Ratio)
	switch {
	case max(f.Small, f.Large) < f.Floor:
		ratio = "-"
	case f.Small < f.Floor:
		ratio = "*" + ratio
	}
	return fmt.Sprintf("%6s %7.0f", ratio, f.Large)
}

// printGrowthHeader writes the legend and the column titles of a table of Growth results.
func printGrowthHeader(w io.Writer, g *Growth) {
	fmt.Fprintln(w, "Each column has the ratio between the two sizes, and the value at the large size.")
	fmt.Fprint(w, "With *, the value at the small size is below the noise floor, which replaces it. With -, both are.\nFloors:")
	for _, f := range g.Figures {
		fmt.Fprintf(w, " %s %g %s;", f.Name, f.Floor, f.Unit)
	}
	fmt.Fprintf(w, "\n%-22s %-30s %6s", "case", "sizes", "worst")
	for _, f := range g.Figures {
		fmt.Fprintf(w, " | %14s", f.Name+" "+f.Unit)
	}
	fmt.Fprintln(w, " | operation")
}

func printGrowthRow(w io.Writer, r Result) {
	g := r.Growth
	fmt.Fprintf(w, "%-22s %-30s %5.1fx", r.Case, fmt.Sprintf("%d to %d %s", g.Small, g.Large, g.Of), r.Ours)
	for _, f := range g.Figures {
		fmt.Fprintf(w, " | %v", f)
	}
	fmt.Fprintln(w, " |", r.Note)
}
