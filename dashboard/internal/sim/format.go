package main

import (
	"fmt"
	"hash/fnv"
	"math"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/catga/catga-go/dashboard"
)

const recently = 15 * time.Minute // how long a dead letter counts as new

var (
	errStale = &dashboard.Problem{
		Status: http.StatusServiceUnavailable, Code: "stale",
		Message: "NATS is unreachable. Try again later.",
	}
	varies = regexp.MustCompile(`\b[0-9a-f]{8,}\b|\b\d{4,}\b`)
)

func maskReason(reason string) string { return varies.ReplaceAllString(reason, "…") }

func groupID(kind, reason string) string {
	h := fnv.New64a()
	_, _ = h.Write([]byte(kind + "\x00" + maskReason(reason)))
	return fmt.Sprintf("%012x", h.Sum64()>>16)
}

func round3(v float64) float64 { return math.Round(v*1000) / 1000 }

func sumCounts(m map[string]int) (total int) {
	for _, n := range m {
		total += n
	}
	return total
}

func formatCount(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprint(n, " ", what)
}

func sortedUnion(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
