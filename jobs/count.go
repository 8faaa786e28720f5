package jobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobsearch"
)

// Counts is the result of [Count].
type Counts struct {
	// States has the number of jobs in each state that has any.
	States map[State]int `json:"states"`
	// Statuses counts the same jobs by their Job.Status.
	Statuses map[string]int `json:"statuses"`
	// Waits groups the suspended jobs, which are among the waiting ones. It is sorted by kind, and then by Since.
	Waits []WaitCount `json:"waits"`
	// Next is empty unless Filter.MaxWait has ended the count. Pass it as Filter.Cursor to count the remaining jobs.
	Next string `json:"next,omitempty"`
	// Searched is the share of the search that this call and the previous ones have covered, from 0 to 1.
	Searched float64 `json:"searched"`
}

// WaitCount describes the suspended jobs of one kind that wait for the same thing.
type WaitCount struct {
	// Kind is the kind of the jobs.
	Kind string `json:"kind"`
	// WaitsFor is their Job.WaitsFor, such as "signal approval". It is only the first word for jobs that wait for other
	// jobs, and for those of a kind that already has 50 groups.
	WaitsFor string `json:"waits_for"`
	// Jobs is their number.
	Jobs int `json:"jobs"`
	// Oldest is the ID of the job that has waited longest, and Since is when that wait began.
	Oldest string    `json:"oldest,omitempty"`
	Since  time.Time `json:"since"`
}

// maxNamedWaits bounds the groups of a kind whose waits have a different name in each job.
const maxNamedWaits = 50

// Count counts the jobs that [List] would return for f on all of its pages: by state, by status and, if they are
// suspended, by what they wait for. It ignores f.Limit. Like a list, a count is not a snapshot, and misses jobs that are
// updated meanwhile.
//
// Count reads every match, and slows down like List while the cluster is busy. If you need only the waits, set f.State to
// Waiting, which skips the finished jobs.
//
// In a bucket of up to 250,000 jobs, Count reads large batches, each of which can delay the writes of jobs by about 100 ms.
// To count periodically, set f.MaxWait. Count then reads the jobs one by one, which takes seconds per 100,000.
func Count(ctx context.Context, n *cluster.Node, f Filter) (Counts, error) {
	s, counts, waits := storeOf(n), Counts{States: map[State]int{}, Statuses: map[string]int{}}, waitTable{}
	f.Limit = 0
	var err error
	counted := 0
	query := jobsearch.Query{Pacer: &s.countPacer, MayBatch: f.MaxWait == 0} // A count in slices may be a periodic one.
	counts.Next, counts.Searched, err = s.visitMatches(ctx, f, query, func(j *record) bool {
		counted++
		core.Of(n).ShowProgress("Counted", counted, 0)

		job := s.describe(j)
		counts.States[job.State]++
		counts.Statuses[job.Status]++
		if job.WaitsFor != "" {
			waits.add(job, j.Notes.Wait.Since)
		}
		return true
	})
	if err != nil {
		return Counts{}, fmt.Errorf("jobs: count: %w", err)
	}
	counts.Waits = waits.sorted()
	return counts, nil
}

// waitTable holds the groups of suspended jobs, by kind and by WaitCount.WaitsFor.
type waitTable map[string]map[string]WaitCount

func (t waitTable) add(job Job, since time.Time) {
	if t[job.Kind] == nil {
		t[job.Kind] = map[string]WaitCount{}
	}
	groups, name := t[job.Kind], job.WaitsFor
	if _, known := groups[name]; job.Reason == string(jobrecord.TypeJob) || !known && len(groups) >= maxNamedWaits {
		name = job.Reason
	}
	g, known := groups[name]
	if !known || !since.After(g.Since) {
		g = WaitCount{Kind: job.Kind, WaitsFor: name, Jobs: g.Jobs, Oldest: job.ID, Since: since.UTC()}
	}
	g.Jobs++
	groups[name] = g
}

func (t waitTable) sorted() []WaitCount {
	all := []WaitCount{}
	for _, groups := range t {
		for _, g := range groups {
			all = append(all, g)
		}
	}
	slices.SortFunc(all, func(a, b WaitCount) int {
		return cmp.Or(strings.Compare(a.Kind, b.Kind), a.Since.Compare(b.Since), strings.Compare(a.WaitsFor, b.WaitsFor))
	})
	return all
}
