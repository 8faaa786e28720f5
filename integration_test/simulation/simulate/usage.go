package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

// usage shows how much the seeds have proved. The zero value is ready to use.
type usage struct {
	cases map[string]int // by rule
	seeds map[string]int // by exception
}

func (u *usage) add(v verdict.Verdict) {
	if u.cases == nil {
		*u = usage{cases: map[string]int{}, seeds: map[string]int{}}
	}
	for rule, n := range v.Cases {
		u.cases[rule] += n
	}
	for _, exception := range v.Exceptions {
		u.seeds[exception]++
	}
}

func (u usage) String() string {
	return "cases to which each rule applied:\n" + formatCounts(u.cases) +
		"seeds in which each exception applied:\n" + formatCounts(u.seeds)
}

func formatCounts(counts map[string]int) string {
	const columns = 4
	var text strings.Builder
	for row := range slices.Chunk(slices.Sorted(maps.Keys(counts)), columns) {
		for _, name := range row {
			fmt.Fprintf(&text, "%7d %-26s", counts[name], name)
		}
		text.WriteString("\n")
	}
	return text.String()
}
