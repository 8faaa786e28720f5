// Package verdict runs a program in a worker process, and returns what the rules say about its history. A process per
// program isolates panics, hangs and leaked goroutines.
package verdict

import (
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// Violation is a broken rule.
type Violation struct {
	Rule      string // the name of the rule, with a suffix if the circumstances point to another cause
	Guarantee string // what the rule checks
	Text      string // what has happened instead
}

// The violations of a run that does not end with a verdict. It never counts as a pass.
const (
	Crash = "no-verdict-crash" // The worker has panicked, or has found a data race.
	Hang  = "no-verdict-hang"  // Fake time stalls, or the program does not end.
)

// IsMissingVerdict reports whether v is [Crash] or [Hang].
func (v Violation) IsMissingVerdict() bool { return v.Rule == Crash || v.Rule == Hang }

// Verdict is the result of one run.
type Verdict struct {
	Violations []Violation
	Cases      map[string]int // to how many cases each rule has applied
	Exceptions []string       // those on which a rule has relied
	Calls      int
	Runs       int
	Faults     int
	Simulated  program.Duration

	History []string         `json:"-"`
	CPU     program.Duration `json:"-"`
}

// Find returns the violation of a rule, if there is one.
func (v Verdict) Find(rule string) (Violation, bool) {
	i := slices.IndexFunc(v.Violations, func(v Violation) bool { return v.Rule == rule })
	if i < 0 {
		return Violation{}, false
	}
	return v.Violations[i], true
}
