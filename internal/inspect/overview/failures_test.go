package overview

import (
	"testing"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/routing/stats"
)

func TestEstimatesApplyOnlyToRetriesThatWereNotCounted(t *testing.T) {
	report := stats.Report{Kinds: []stats.KindStats{{Kind: "k", Retrying: 9}}}
	answer := Answer{Report: report, Retries: map[string]Retries{"k": {Messages: 1}}}
	for _, c := range []struct {
		name    string
		hasMore bool
		want    int
	}{
		{"all were counted", false, 3},
		{"too many to read", true, 9},
	} {
		stored := Stored{Retries: map[string]Retries{"k": {Messages: 2}}, HasMoreRetries: c.hasMore}
		if got := combineRetries(stored, map[string]Answer{"a": answer})["k"].Messages; got != c.want {
			t.Errorf("%s: %d retries, want %d", c.name, got, c.want)
		}
	}
}

func TestStreaksOfSeveralNodes(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	ago := func(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }
	streak := func(failed int, since, last time.Duration) meter.Failures {
		return meter.Failures{Streak: meter.Streak{Since: ago(since), Last: ago(last), Failed: failed, Several: true}}
	}
	for _, c := range []struct {
		name     string
		a, b     meter.Failures
		retrying int
		want     bool
	}{
		{"the failures of the nodes add up", streak(5, 40, 1), streak(5, 20, 1), 0, true},
		{"too few failures", streak(4, 40, 1), streak(5, 20, 1), 9, false},
		{"too short", streak(500, 29, 1), meter.Failures{}, 9, false},
		{"one bad node", streak(50, 40, 1), meter.Failures{LastSuccess: now}, 0, true},
		{"a long backoff", streak(50, 400, 300), meter.Failures{}, 9, true},
		{"the messages are gone", streak(50, 400, 300), meter.Failures{}, 0, false},
		{"the retries have succeeded elsewhere", streak(50, 400, 300), meter.Failures{LastSuccess: ago(200)}, 1, false},
	} {
		answers := map[string]Answer{
			"a": {Failures: map[string]meter.Failures{"k": c.a}}, "b": {Failures: map[string]meter.Failures{"k": c.b}},
		}
		if f, got := findStreak(stats.KindOverview{Kind: "k", Retrying: c.retrying}, answers, now); got != c.want {
			t.Errorf("%s: failing is %v, want %v: %+v", c.name, got, c.want, f)
		}
	}
}
