package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/jsonshape"
	"github.com/catga/catga-go/jobs"
)

const severalJobsHelp = `

Nothing changes if one of the IDs is unknown. A job in the wrong state is reported and skipped, and the exit code is
then 2. With -o json, the output has the form {"done": 1, "left": 0}.`

// jobAction is a command that changes the jobs that its arguments name.
type jobAction struct {
	done     string // the past participle for the summary
	question string // asked before the action, unless it is empty or yes is set
	yes      bool
	apply    func(context.Context, *cluster.Node, string) error
	check    func(*cobra.Command, *cluster.Node, string) // may be nil; warns if a success is not the whole story
	// applyToMatches, if it is not nil, lets flags select the jobs instead. It returns how many it has changed.
	applyToMatches func(context.Context, *cluster.Node, jobs.Filter, *jobOperator) (int, error)
}

// newJobAction completes c. Its arguments are completed with the jobs in the given states.
func newJobAction(t *target, c *cobra.Command, a *jobAction, states ...jobs.State) *cobra.Command {
	c.Args = cobra.MatchAll(cobra.MinimumNArgs(1), noEmptyArgs)
	c.ValidArgsFunction = t.completeArgs(true, jobCompletions(c.Name(), states...))
	var f jobFilter
	if a.applyToMatches != nil {
		c.Args = func(c *cobra.Command, ids []string) error {
			return cmp.Or(noEmptyArgs(c, ids), checkJobSelection(c, ids))
		}
		f.addFlags(t, c)
	}
	c.RunE = func(c *cobra.Command, ids []string) error {
		if len(ids) == 0 {
			return a.runForMatches(t, c, &f)
		}
		return t.withObserver(c.Context(), func(n *cluster.Node) error { return a.run(t, c, n, ids) })
	}
	if a.question != "" {
		c.Flags().BoolVarP(&a.yes, "yes", "y", false, "do not ask for confirmation")
	}
	return c
}

func (a *jobAction) run(t *target, c *cobra.Command, n *cluster.Node, args []string) error {
	var ids []string
	seen := map[string]bool{}
	for _, id := range args {
		id = resolveJobID(c.Context(), n, id)
		if seen[id] {
			continue
		}
		if _, err := jobs.Get(c.Context(), n, id); err != nil { // A typo must not leave the work half done.
			return explainJobError(id, err)
		}
		ids, seen[id] = append(ids, id), true
	}
	operator := newJobOperator(t, c, n, a)
	if err := operator.confirm(len(ids)); err != nil {
		return err
	}
	count := 0
	var problems []error
	for _, id := range ids {
		err := a.apply(c.Context(), n, id)
		operator.progress.clear()
		if err == nil {
			count++
			if a.check != nil {
				a.check(c, n, id)
			}
			continue
		}
		problems = append(problems, explainJobError(id, err))
		if cluster.HTTPStatus(err) >= 500 { // The other jobs would fail in the same way.
			break
		}
	}
	return errors.Join(append(problems, a.printSummary(t, c, count, len(ids)))...)
}

func (a *jobAction) printSummary(t *target, c *cobra.Command, done, selected int) error {
	switch {
	case t.json:
		return newPrinter(c.OutOrStdout()).printJSON(map[string]int{"done": done, "left": selected - done})
	case done > 0:
		return t.printSuccess(c, "%s %s.", formatPlural(done, "job"), a.done)
	}
	return nil
}

// resolveJobID removes the spaces around an ID that was pasted, unless a job has them.
func resolveJobID(ctx context.Context, n *cluster.Node, id string) string {
	if trimmed := strings.TrimSpace(id); trimmed != id && trimmed != "" {
		if _, err := jobs.Get(ctx, n, id); errors.Is(err, jobs.ErrNotFound) {
			return trimmed
		}
	}
	return id
}

const undoingWarning = "job %s and its message remain until its undos have run; catga jobs skip-undo gives up on one"

// warnIfUndoing says that a canceled job has not ended yet.
func warnIfUndoing(c *cobra.Command, n *cluster.Node, id string) {
	if j, err := jobs.Get(c.Context(), n, id); err == nil && j.Undoing {
		printWarning(c, undoingWarning, id)
	}
}

// jobErrorPrefix matches the package and the operation at the start of an error, which the command line already shows.
var jobErrorPrefix = regexp.MustCompile(`^jobs: (\w+|skip undo|cancel all): `)

func explainJobError(id string, err error) error {
	if errors.Is(err, jobs.ErrNotFound) || errors.Is(err, cluster.ErrMissing) { // The first job creates the bucket.
		return fmt.Errorf("there is no job %s: catga jobs ls lists the jobs", sanitize(id))
	}
	return fmt.Errorf("job %s: %s", sanitize(id), jobErrorPrefix.ReplaceAllString(err.Error(), ""))
}

func newJobsRetry(t *target) *cobra.Command {
	children := false
	retry := func(ctx context.Context, n *cluster.Node, id string) error {
		if children {
			return jobs.RetryWithChildren(ctx, n, id)
		}
		return jobs.Retry(ctx, n, id)
	}
	c := newJobAction(t, &cobra.Command{
		Use: "retry ID...", Short: "Run failed or delayed jobs now",
		Long: `Replays the dead letter of a failed job, or ends the delay or backoff of a waiting job. The job resumes after
its stored steps. A job that its handler has rejected cannot be retried.` + severalJobsHelp,
		Example: "  catga jobs retry export-17\n  catga jobs retry movie-3 --children",
	}, &jobAction{done: "queued to run now", apply: retry}, jobs.Failed, jobs.Waiting)
	c.Flags().BoolVar(&children, "children", false, "first retry the failed jobs that they have started")
	return c
}

func newJobsCancel(t *target) *cobra.Command {
	children := false
	cancel := func(ctx context.Context, n *cluster.Node, id string) error {
		if children {
			return jobs.CancelWithChildren(ctx, n, id)
		}
		return jobs.Cancel(ctx, n, id)
	}
	c := newJobAction(t, &cobra.Command{
		Use: "cancel [ID...]", Short: "Cancel waiting or running jobs",
		Long: "Prevents a waiting job from running, interrupts a running job, and unblocks the job's key. This cannot be undone." +
			severalJobsHelp + matchingJobsHelp,
		Example: `  catga jobs cancel export-17
  catga jobs cancel newsletter-12 --children --yes
  catga jobs cancel --label customer=17`,
	}, &jobAction{
		done: "canceled", question: "Cancel jobs", apply: cancel, check: warnIfUndoing, applyToMatches: cancelMatches,
	}, jobs.Running, jobs.Waiting)
	c.Flags().BoolVar(&children, "children", false, "also cancel the jobs that they have started")
	return c
}

func newJobsDelete(t *target) *cobra.Command {
	return newJobAction(t, &cobra.Command{
		Use: "delete [ID...]", Short: "Delete finished jobs permanently",
		Long:    "Deletes jobs that are done, failed or canceled, with their results, steps and dead letters." + severalJobsHelp + matchingJobsHelp,
		Example: "  catga jobs delete export-17 --yes\n  catga jobs delete --kind export --state failed --until 7d",
	}, &jobAction{
		done: "deleted", question: "Delete jobs permanently", apply: jobs.Delete, applyToMatches: deleteMatches,
	}, jobs.Failed, jobs.Canceled, jobs.Done)
}

func newJobsSkipUndo(t *target) *cobra.Command {
	yes := false
	c := &cobra.Command{
		Use: "skip-undo ID [NAME]", Short: "Give up on an undo that cannot succeed",
		Args: cobra.MatchAll(cobra.RangeArgs(1, 2), noEmptyArgs),
		Long: `Skips the named undo of a job, or the one that is failing. The job runs its other undos, and then ends as failed
or canceled. You have to reverse the step of the skipped undo by other means.`,
		Example:           "  catga jobs skip-undo order-17\n  catga jobs skip-undo order-17 refund --yes",
		ValidArgsFunction: t.completeArgs(false, jobCompletions("skip-undo", "undoing", jobs.Failed)),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				id := resolveJobID(c.Context(), n, args[0])
				name, err := chooseUndo(c.Context(), n, id, args[1:])
				if err != nil {
					return explainJobError(id, err)
				}
				what := fmt.Sprintf("the undo %s of job %s", sanitize(name), sanitize(id))
				if !yes {
					question := fmt.Sprintf("Give up on %s of cluster %s at %s?", what, n.Cluster(), n.Conn().ConnectedAddr())
					if err := confirm(c, question); err != nil {
						return err
					}
				}
				if err := jobs.SkipUndo(c.Context(), n, id, name); err != nil {
					return explainJobError(id, err)
				}
				return t.printSuccess(c, "Skipped %s.", what)
			})
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// chooseUndo returns the name of an undo if one is given, and otherwise that of the job's failing undo.
func chooseUndo(ctx context.Context, n *cluster.Node, id string, given []string) (string, error) {
	if len(given) > 0 {
		return given[0], nil
	}
	d, err := jobs.Inspect(ctx, n, id)
	switch {
	case err != nil, d.FailingUndo != "":
		return d.FailingUndo, err
	case slices.Contains(d.Actions, "skip-undo"):
		return "", fmt.Errorf("no undo is known to be failing, so name one of these: %s", sanitize(strings.Join(d.Undos, ", ")))
	}
	return "", fmt.Errorf("it is %s, and has no failing undo; catga jobs show lists the actions that apply", d.Status)
}

func newJobsPush(t *target) *cobra.Command {
	unique := ""
	c := &cobra.Command{
		Use: "push ID NAME JSON|-", Short: "Append a value to a queue of a job",
		Args:              cobra.MatchAll(cobra.ExactArgs(3), noEmptyArgs),
		Long:              "The job receives the values of a queue in order. The value is the JSON argument, or standard input if that is -.",
		Example:           `  catga jobs push cart-17 item '{"SKU":"book"}' --unique request-5`,
		ValidArgsFunction: t.completeArgs(false, jobCompletions("signal", jobs.Waiting, jobs.Running)),
		RunE: func(c *cobra.Command, args []string) error {
			id, name := args[0], args[1]
			m, err := readMessage(c, "", args[2:])
			if err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				id := resolveJobID(c.Context(), n, id)
				if err := jobs.Push(c.Context(), n, id, name, json.RawMessage(m.Data), cluster.Unique(unique)); err != nil {
					return explainJobError(id, err)
				}
				return t.printSuccess(c, "Pushed a value to the queue %s of job %s.", sanitize(name), sanitize(id))
			})
		},
	}
	c.Flags().StringVar(&unique, "unique", "", "an `ID` that makes it safe to repeat the command")
	return c
}

func listAwaitedSignals(d jobs.Detail) (names []string) {
	for _, wait := range append([]string{d.WaitsFor}, d.Cases...) {
		if name, ok := strings.CutPrefix(wait, "signal "); ok {
			names = append(names, name)
		}
	}
	return names
}

func newJobsSignal(t *target) *cobra.Command {
	check := false
	c := &cobra.Command{
		Use: "signal ID NAME [JSON|-]", Short: "Send a signal to a job, such as an approval",
		Args: cobra.MatchAll(cobra.RangeArgs(2, 3), noEmptyArgs),
		Long: `Sends the signal that a job waits for, or will wait for. "catga jobs show" prints the name of the signal.
The value is the JSON argument, standard input if the argument is -, or null if there is no argument.`,
		Example:           `  catga jobs signal order-17 approval '{"By":"support"}'`,
		ValidArgsFunction: t.completeArgs(false, jobCompletions("signal", jobs.Waiting)),
		RunE: func(c *cobra.Command, args []string) error {
			id, name, value := args[0], args[1], json.RawMessage("null")
			if len(args) == 3 {
				m, err := readMessage(c, "", args[2:])
				if err != nil {
					return err
				}
				value = m.Data
			} else if isRedirected(c.InOrStdin()) {
				printWarning(c, "sending null and ignoring standard input: pass - to read the value from it")
			}
			if !c.Flags().Changed("check") { // Existing scripts may send fields that the job ignores.
				check = isTerminal(c.InOrStdin())
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				id := resolveJobID(c.Context(), n, id)
				before, err := jobs.Inspect(c.Context(), n, id)
				if err != nil && check { // Without the check, Signal reports any problem with the job.
					return explainJobError(id, err)
				}
				mismatch := jsonshape.Check(value, before.Shapes[name])
				if mismatch != nil && check {
					return fmt.Errorf("the signal was not sent: %s: the job expects a value like %s (--check=false sends it anyway)",
						sanitize(mismatch.Error()), sanitize(before.Shapes[name]))
				}
				if err := jobs.Signal(c.Context(), n, id, name, value); err != nil {
					return explainJobError(id, err)
				}
				if mismatch != nil {
					printWarning(c, "the job expects a value like %s: %v (--check refuses such a value)", before.Shapes[name], mismatch)
				}
				if awaited := listAwaitedSignals(before); len(awaited) > 0 && !slices.Contains(awaited, name) {
					printWarning(c, "job %s is waiting for the signal %s, so %s does not resume it", id, strings.Join(awaited, " or "), name)
				}
				return t.printSuccess(c, "Sent the signal %s to job %s.", sanitize(name), sanitize(id))
			})
		},
	}
	c.Flags().BoolVar(&check, "check", false, "refuse a value with a wrong type or an unknown field (the default in a terminal)")
	return c
}
