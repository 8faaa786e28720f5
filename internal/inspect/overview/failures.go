package overview

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/policy/retry"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/routing/stats"
)

// This file decides which failures are more than ordinary retries. It has no clock and does no I/O.

const (
	// A kind is failing once a streak has had minStreakFailures and has lasted minStreakAge.
	minStreakFailures = 10
	minStreakAge      = 30 * time.Second
)

// Retries describes the unfinished messages of a kind that have failed.
type Retries struct {
	Messages int             // Those that are in backoff.
	Longest  waiting.Failure `json:",omitzero"` // The one that has been failing repeatedly for the longest time.
	// Snoozed counts the events that are snoozed and have not failed. They are part of the lag, but not of the backlog.
	Snoozed int `json:",omitempty"`
	// OldestOther is set for a subscription that has assigned, failed or snoozed events, because those are the oldest of
	// its lag. It is when the oldest other event was stored, or the present if the dispatcher has none.
	OldestOther time.Time `json:",omitzero"`
	// Assigned counts the events that are on a worker, where they may still wait for a slot. NewestAssigned is when the
	// newest of them was stored.
	Assigned       int       `json:",omitempty"`
	NewestAssigned time.Time `json:",omitzero"`
	// Skipped counts the running events that a skip has taken out of the lag.
	Skipped int `json:",omitempty"`
	// Unfinished is set for a subscription whose checkpoint is up to date.
	Unfinished groupstate.Count `json:",omitzero"`
}

// RetriesOf returns the failed messages of a tally.
func RetriesOf(t waiting.Tally) Retries { return Retries{Messages: t.Retrying, Longest: t.Longest} }

// AddRetries adds to the retries of a kind.
func AddRetries(a *Answer, kind string, r Retries) {
	if r != (Retries{}) {
		a.Retries[kind] = a.Retries[kind].Plus(r)
	}
}

// Plus returns the retries of both.
func (r Retries) Plus(o Retries) Retries {
	r.Messages += o.Messages
	r.Snoozed += o.Snoozed
	r.Skipped += o.Skipped
	r.Assigned += o.Assigned
	r.OldestOther = cmp.Or(r.OldestOther, o.OldestOther) // A subscription has one dispatcher.
	r.NewestAssigned = cmp.Or(r.NewestAssigned, o.NewestAssigned)
	r.Unfinished = cmp.Or(r.Unfinished, o.Unfinished)
	r.Longest = waiting.LongerFailure(r.Longest, o.Longest)
	return r
}

// combineRetries returns the retries of each kind, counted where the messages wait: in LATER, or on a node.
//
// A node's own Stats.Retrying is an estimate, because the node does not learn that a retry was dropped or has run early.
// It serves as a lower bound only if the retries could not all be counted.
func combineRetries(stored Stored, answers map[string]Answer) map[string]Retries {
	all, estimates := map[string]Retries{}, map[string]int{}
	maps.Copy(all, stored.Retries)
	for _, a := range answers {
		for kind, r := range a.Retries {
			all[kind] = all[kind].Plus(r)
		}
		if stored.HasMoreRetries {
			for _, s := range a.Kinds {
				estimates[s.Kind] += s.Retrying
			}
		}
	}
	for kind, n := range estimates {
		r := all[kind]
		r.Messages = max(r.Messages, n)
		all[kind] = r
	}
	return all
}

// findFailures returns at most one failure for each kind, in the order of kinds.
func findFailures(kinds []stats.KindOverview, retries map[string]Retries, answers map[string]Answer, now time.Time) (all []stats.FailureOverview) {
	for _, k := range kinds {
		if f, ok := findStreak(k, answers, now); ok {
			all = append(all, f)
		} else if m := retries[k.Kind].Longest; retry.IsPersistent(m.Attempts, now.Sub(m.Since)) {
			all = append(all, stats.FailureOverview{
				Kind: k.Kind, Since: m.Since, Failed: m.Attempts, MessageID: m.ID,
				LastError: cmp.Or(m.LastError, findLastError(k.Kind, m.ID, answers)),
			})
		}
	}
	return all
}

// findStreak combines the streaks of the nodes, and reports whether they make the kind a failing one.
func findStreak(k stats.KindOverview, answers map[string]Answer, now time.Time) (stats.FailureOverview, bool) {
	var lastSuccess, lastFailure time.Time
	for _, a := range answers {
		if at := a.Failures[k.Kind].LastSuccess; at.After(lastSuccess) {
			lastSuccess = at
		}
	}
	f, several := stats.FailureOverview{Kind: k.Kind, Widespread: true, Since: now}, false
	for node, a := range answers {
		own := a.Failures[k.Kind]
		s := own.Streak
		// A node ends its streak only by succeeding, which it cannot do once the messages are gone or run elsewhere.
		isUnresolved := k.Retrying+k.Running > 0 && !lastSuccess.After(s.Last)
		if s.Failed == 0 { // A call that has failed is over.
			s, isUnresolved = own.Calls, false
		}
		isRecent := now.Sub(s.Last) < minStreakAge
		if s.Failed == 0 || !isUnresolved && !isRecent {
			continue
		}
		if s.Since.Before(f.Since) {
			f.Since = s.Since
		}
		if s.Last.After(lastFailure) {
			lastFailure, f.LastError = s.Last, s.LastError
		}
		f.Failed += s.Failed
		f.Succeeded += s.Succeeded
		f.Nodes = append(f.Nodes, node)
		several = several || s.Several
	}
	slices.Sort(f.Nodes)
	return f, several && f.Failed >= minStreakFailures && now.Sub(f.Since) >= minStreakAge
}

// findLastError returns the latest error that any node remembers for a message.
func findLastError(kind, id string, answers map[string]Answer) string {
	var latest meter.MessageError
	for _, a := range answers {
		for _, e := range a.Failures[kind].Errors {
			if e.ID == id && e.At.After(latest.At) {
				latest = e
			}
		}
	}
	return latest.Text
}
