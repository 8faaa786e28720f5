package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/jobs"
)

// This file has the commands that change all jobs that match a filter.

const matchingJobsHelp = `

Instead of IDs, the flags of "catga jobs ls" can select the jobs. The command then counts the matches that are in a
suitable state, and touches no job that is started after the count. It shows its progress on a terminal. After Ctrl-C
or an error, repeat it to continue.`

// maxConcurrentDeletes lets the deletions of jobs share round trips and disk syncs.
const maxConcurrentDeletes = 64

// checkJobSelection requires either IDs or a filter.
func checkJobSelection(c *cobra.Command, ids []string) error {
	hasFilter := slices.ContainsFunc([]string{"kind", "state", "status", "label", "waits-for", "since", "until"}, c.Flags().Changed)
	switch {
	case len(ids) == 0 && !hasFilter:
		return errors.New("specify the IDs of jobs, or select them with --kind, --state, --status, --label, --waits-for, --since or --until")
	case len(ids) > 0 && hasFilter:
		return errors.New("specify either IDs or flags that select jobs, not both")
	case hasFilter && c.Flags().Changed("children"):
		return errors.New("--children needs the IDs of jobs: flags select only the jobs that match them")
	}
	return nil
}

// jobOperator implements [core.Operator].
type jobOperator struct {
	c        *cobra.Command
	n        *cluster.Node
	action   *jobAction // nil for a command that changes nothing
	progress *progressCounter

	isConfirmed bool
	selected    int
}

// newJobOperator makes the bulk operations of a node report to the user.
func newJobOperator(t *target, c *cobra.Command, n *cluster.Node, action *jobAction) *jobOperator {
	o := &jobOperator{c: c, n: n, action: action, progress: newProgressCounter(c, t.json)}
	core.Of(n).Operator = o
	return o
}

func (o *jobOperator) ShowProgress(verb string, done, total int) { o.progress.show(verb, done, total) }

func (o *jobOperator) ConfirmCancel(count int) error { return o.confirm(count) }

// confirm asks whether the action may change so many jobs.
func (o *jobOperator) confirm(count int) (err error) {
	o.progress.clear()
	if a := o.action; a.question != "" && !a.yes && count > 0 {
		err = confirm(o.c, fmt.Sprintf("%s: %s of cluster %s at %s?",
			a.question, formatPlural(count, "job"), o.n.Cluster(), o.n.Conn().ConnectedAddr()))
	}
	o.isConfirmed = err == nil
	o.selected = count
	return err
}

// runForMatches succeeds if no job matches, so that a script can repeat the command.
func (a *jobAction) runForMatches(t *target, c *cobra.Command, f *jobFilter) error {
	filter, err := f.parse(c)
	if err != nil {
		return err
	}
	return t.withObserver(c.Context(), func(n *cluster.Node) error {
		operator := newJobOperator(t, c, n, a)
		done, err := a.applyToMatches(c.Context(), n, f.withPeriod(filter, t.now()), operator)
		operator.progress.clear()

		switch left := operator.selected - done; {
		case !operator.isConfirmed:
			return err
		case operator.selected == 0 && !t.json:
			return t.printSuccess(c, "No matching job can be %s.", a.done)
		case left > 0 && err != nil:
			err = fmt.Errorf("%s not %s: %w", formatPlural(left, "job"), a.done, err)
		case left > 0:
			printWarning(c, "%s changed after the count, and had to be skipped", formatPlural(left, "job"))
		}
		return errors.Join(err, a.printSummary(t, c, done, operator.selected))
	})
}

// cancelMatches needs no operator of its own, because CancelAll finds it in the node.
func cancelMatches(ctx context.Context, n *cluster.Node, f jobs.Filter, _ *jobOperator) (int, error) {
	return jobs.CancelAll(ctx, n, f)
}

// deleteMatches deletes the matching jobs that have ended. It passes over those that must stay, and then returns the reason
// of one.
func deleteMatches(ctx context.Context, n *cluster.Node, f jobs.Filter, operator *jobOperator) (deleted int, err error) {
	selected, err := listEndedJobs(ctx, n, f, operator.progress)
	if err == nil {
		err = operator.confirm(len(selected))
	}
	if err != nil {
		return 0, err
	}

	var mu sync.Mutex
	var refusal error
	err = flight.ForEach(maxConcurrentDeletes, len(selected), func(i int) error {
		err := deleteIfUnchanged(ctx, n, selected[i])

		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil:
			deleted++
			operator.ShowProgress("Deleted", deleted, len(selected))
		case errors.Is(err, jobs.ErrNotEnded):
			refusal = cmp.Or(refusal, explainJobError(selected[i].id, err))
		case !errors.Is(err, jobs.ErrNotFound):
			return explainJobError(selected[i].id, err)
		}
		return nil
	})
	return deleted, cmp.Or(err, refusal)
}

// endedJob is what has to stay the same for a job to be deleted.
type endedJob struct {
	id      string
	state   jobs.State
	created int64
}

func identifyEnded(j jobs.Job) endedJob { return endedJob{j.ID, j.State, j.Created.UnixMilli()} }

// listEndedJobs returns the matches that have ended, oldest first. In that order, the dead letter of a failed job is the first
// that its search meets.
func listEndedJobs(ctx context.Context, n *cluster.Node, f jobs.Filter, progress *progressCounter) (ended []endedJob, err error) {
	f.Limit = jobsPerPage
	f.MaxWait = progressInterval
	for {
		page, err := jobs.List(ctx, n, f)
		if err != nil {
			return nil, err
		}
		for _, j := range page.Jobs {
			if j.State.Ended() {
				ended = append(ended, identifyEnded(j))
				progress.show("Found", len(ended), 0)
			}
		}

		if page.Next == "" {
			slices.Reverse(ended)
			return ended, nil
		}
		f.Cursor = page.Next
	}
}

// deleteIfUnchanged returns ErrNotFound if the job was retried or replaced while the user was asked.
func deleteIfUnchanged(ctx context.Context, n *cluster.Node, selected endedJob) error {
	current, err := jobs.Get(ctx, n, selected.id)
	switch {
	case err != nil:
		return err
	case identifyEnded(current) != selected:
		return jobs.ErrNotFound
	}
	return jobs.Delete(ctx, n, selected.id)
}
