package bench

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// Suite is a group of related benchmark cases.
type Suite interface {
	// Flags registers the flags of the suite. All suites share one flag namespace.
	Flags(flags *flag.FlagSet)
	// Cases returns the names of the cases, in the order in which they run.
	Cases() []string
	// Targets returns the thresholds that -check enforces.
	Targets() []Target
	// Run runs the cases and prints their results. It stops everything that it starts.
	Run(ctx context.Context, out *Printer, opts Options) error
}

// Options are the settings that all suites share.
type Options struct {
	// Rounds is the number of samples per fast case. 0 selects the suite's default.
	Rounds int
	// Cases lists the cases to run. Empty selects the suite's default.
	Cases []string
}

// Wants reports whether the named case is selected.
func (o Options) Wants(name string) bool {
	return len(o.Cases) == 0 || slices.Contains(o.Cases, name)
}

// ParseCases parses a comma-separated list of cases and checks that s has each of them.
func ParseCases(list string, s Suite) ([]string, error) {
	if list == "" {
		return nil, nil
	}
	cases := strings.Split(list, ",")
	for _, name := range cases {
		if !slices.Contains(s.Cases(), name) {
			return nil, fmt.Errorf("-cases: unknown case %q: choose from %s", name, strings.Join(s.Cases(), ","))
		}
	}
	return cases, nil
}

// ServersFlag registers the flag -servers, unless another suite already has. The returned function reads its value
// after parsing.
func ServersFlag(flags *flag.FlagSet) func() int {
	const name = "servers"
	if flags.Lookup(name) == nil {
		flags.Int(name, 1, "number of NATS servers, 1 or 3, in the suites that support both")
	}
	return func() int {
		n, _ := flags.Lookup(name).Value.(flag.Getter).Get().(int)
		return n
	}
}
