package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

const (
	jobsPerPage      = 1000 // the maximum of jobs.Filter.Limit
	progressInterval = 500 * time.Millisecond
	maxCellRunes     = 80
	maxNoteRunes     = 200 // The note is the last column, so it displaces nothing.
)

func newJobs(t *target) *cobra.Command {
	c := newJobsLs(t)
	c.Use, c.Short = "jobs", "List, count, show, retry, cancel, delete and signal jobs"
	c.Long = `Finds and manages the jobs of package jobs. "catga jobs" is short for "catga jobs ls".`
	c.Example = `  catga jobs --state failed --label customer=17
  catga jobs count --kind checkout
  catga jobs show export-17
  catga jobs retry export-17
  catga jobs signal order-17 approval '{"By":"support"}'`
	c.AddCommand(newJobsLs(t), newJobsCount(t), newJobsShow(t),
		newJobsRetry(t), newJobsCancel(t), newJobsDelete(t), newJobsSignal(t), newJobsPush(t), newJobsSkipUndo(t))
	return c
}

func jobStates() []jobs.State {
	return []jobs.State{jobs.Waiting, jobs.Running, jobs.Done, jobs.Failed, jobs.Canceled}
}

// waitingStatuses returns the values of jobs.Job.Status that are not states.
func waitingStatuses() []string {
	return []string{"queued", "delayed", "retrying", "sleeping", "awaiting", "undoing"}
}

// jobFilter holds the flags that select jobs.
type jobFilter struct {
	kind, state, cursor string
	status, waitsFor    string
	labels              []string
	since, until        time.Duration
	limit               int
}

func (f *jobFilter) addFlags(t *target, c *cobra.Command) {
	flags := c.Flags()
	flags.StringVar(&f.kind, "kind", "", "select only jobs of this kind")
	flags.StringVar(&f.state, "state", "", "select only jobs that are waiting, running, done, failed or canceled")
	flags.StringVar(&f.status, "status", "", "select only jobs in a state, or that are "+strings.Join(waitingStatuses(), ", "))
	flags.StringArrayVarP(&f.labels, "label", "l", nil, "select only jobs with the label `NAME=VALUE`; may be repeated")
	flags.StringVar(&f.waitsFor, "waits-for", "", `select only jobs that wait for this, such as "approval", "signal approval" or "sleep"`)
	flags.Var((*durationValue)(&f.since), "since", "select only jobs updated within this time, such as 1h or 7d")
	flags.Var((*durationValue)(&f.until), "until", "select only jobs last updated longer ago than this")
	t.completeFlag(c, "kind", kindCompletions)
	var states []string
	for _, state := range jobStates() {
		states = append(states, string(state))
	}
	for name, words := range map[string][]string{"state": states, "status": append(waitingStatuses(), states...)} {
		if err := c.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)); err != nil {
			panic(err) // the flag is not defined
		}
	}
}

// parse rejects empty flags, because scripts pass the list on to commands that change the jobs.
func (f *jobFilter) parse(c *cobra.Command) (jobs.Filter, error) {
	filter := jobs.Filter{
		Kind: f.kind, State: jobs.State(f.state), Status: f.status, WaitsFor: f.waitsFor, Cursor: f.cursor, Labels: map[string]string{},
	}
	switch err := rejectEmptyFlags(c.Flags(), "kind", "state", "status", "waits-for", "label", "cursor"); {
	case err != nil:
		return filter, err
	case c.Flags().Changed("since") && f.since <= 0:
		return filter, errSinceNotPositive
	case c.Flags().Changed("until") && f.until <= 0:
		return filter, errors.New("--until must be a positive duration: use 1h for jobs older than an hour")
	case c.Flags().Changed("limit") && f.limit <= 0:
		return filter, errors.New("--limit must be positive")
	}
	for _, label := range f.labels {
		name, value, ok := strings.Cut(label, "=")
		if !ok {
			return filter, fmt.Errorf("--label %s has no value: use NAME=VALUE", label)
		}
		if previous, repeated := filter.Labels[name]; repeated && previous != value {
			return filter, fmt.Errorf("--label %s is given with two values, but a job has only one", name)
		}
		filter.Labels[name] = value
	}
	return filter, nil
}

// withPeriod adds --since and --until to a filter.
func (f *jobFilter) withPeriod(filter jobs.Filter, now time.Time) jobs.Filter {
	if f.since > 0 {
		filter.Since = now.Add(-f.since)
	}
	if f.until > 0 {
		filter.Until = now.Add(-f.until)
	}
	return filter
}

func newJobsLs(t *target) *cobra.Command {
	var f jobFilter
	c := &cobra.Command{
		Use: "ls", Short: "List jobs, most recently updated first", Args: cobra.NoArgs,
		Long: `Lists the jobs that match all flags, most recently updated first. A long search shows its progress on a
terminal. Ctrl-C stops it, and prints the jobs found so far with a cursor to continue from.`,
		Example: "  catga jobs ls --state failed --label customer=17\n  catga jobs ls --kind export --since 1h -o json",
		RunE: func(c *cobra.Command, _ []string) error {
			filter, err := f.parse(c)
			if err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				page, err := t.searchJobs(c, n, f.withPeriod(filter, t.now()), f.limit)
				if err != nil && page.Searched == 0 {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return errors.Join(p.printJSON(page), err)
				}
				p.printJobs(page, t.now())
				return err
			})
		},
	}
	f.addFlags(t, c)
	c.Flags().IntVar(&f.limit, "limit", 50, "list at most this many jobs")
	c.Flags().StringVar(&f.cursor, "cursor", "", "continue a list at the cursor that it has printed")
	return c
}

// searchJobs collects up to limit jobs. After an error, it also returns what it has found.
func (t *target) searchJobs(c *cobra.Command, n *cluster.Node, f jobs.Filter, limit int) (jobs.Page, error) {
	all := jobs.Page{Jobs: []jobs.Job{}}
	showProgress := newProgressLine(c, t.json)
	defer showProgress("")
	for f.MaxWait = progressInterval; ; f.Cursor = all.Next {
		f.Limit = min(limit-len(all.Jobs), jobsPerPage)
		page, err := jobs.List(c.Context(), n, f)
		if err != nil {
			return all, err
		}
		all = jobs.Page{Jobs: append(all.Jobs, page.Jobs...), Next: page.Next, Searched: page.Searched}
		if all.Next == "" || len(all.Jobs) == limit {
			return all, nil
		}
		showProgress(fmt.Sprintf("Searched %.0f %%, found %s", 100*all.Searched, formatPlural(len(all.Jobs), "job")))
	}
}

func (p printer) printJobs(page jobs.Page, now time.Time) {
	var rows [][]string
	for _, j := range page.Jobs {
		rows = append(rows, []string{
			sanitize(j.ID), sanitize(j.Kind), p.paintJobStatus(j), formatAttempt(j),
			formatAge(j.Changed, now) + " ago", shortenCell(formatLabels(j.Labels)), formatJobNote(j, now),
		})
	}
	if len(rows) > 0 {
		p.printTable([]string{"<ID", "<KIND", "<STATUS", "ATTEMPT", "UPDATED", "<LABELS", "<NOTE"}, rows)
	} else {
		p.printLine("%s", "No jobs found.")
	}
	if page.Next != "" {
		p.printLine("%s", p.dim("For older jobs, repeat the command with --cursor "+page.Next))
	}
}

// formatAttempt returns a text such as "3 of 11". A limit is left over from an earlier failure once a job is suspended.
func formatAttempt(j jobs.Job) string {
	text := formatCount(cmp.Or(j.StepAttempt, j.Attempt))
	if j.MaxAttempts > 0 && (j.WaitsFor == "" || j.StepAttempt > 0) {
		text += " of " + formatCount(j.MaxAttempts)
	}
	return text
}

// formatJobNote says when a job runs next, what it waits for, and why it has failed.
func formatJobNote(j jobs.Job, now time.Time) string {
	var parts []string
	if !j.NextRun.IsZero() {
		parts = append(parts, "due in "+formatAge(now, j.NextRun))
	}
	if j.WaitsFor != "" {
		parts = append(parts, "waits for "+j.WaitsFor)
	}
	switch {
	case j.Step != "" && j.State == jobs.Running:
		parts = append(parts, "in step "+j.Step)
	case j.Step != "" && j.Error != "" && j.WaitsFor == "" && !j.Undoing: // Otherwise the wait or the error names it.
		parts = append(parts, "step "+j.Step+": "+j.Error)
	case j.Error != "":
		parts = append(parts, j.Error)
	}
	return shortenTo(sanitize(strings.Join(parts, "; ")), maxNoteRunes)
}

func (p printer) paintJobStatus(j jobs.Job) string {
	switch status := sanitize(j.Status); status {
	case "done":
		return p.good(status)
	case "failed":
		return p.bad(status)
	case "retrying", "undoing":
		return p.warn(status)
	default:
		return status
	}
}

func formatLabels(labels map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, name+"="+labels[name])
	}
	return sanitize(strings.Join(pairs, ", "))
}

func shortenCell(text string) string { return shortenTo(text, maxCellRunes) }

func shortenTo(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}

func newJobsShow(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "show ID", Short: "Show a job with its timeline", Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs),
		Long:              "Shows the state and result of a job, its dead letter, its attempts, errors, steps and waits, and its relatives.",
		Example:           "  catga jobs show export-17",
		ValidArgsFunction: t.completeArgs(false, jobCompletions("", "")),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				d, err := jobs.Inspect(c.Context(), n, resolveJobID(c.Context(), n, args[0]))
				if err != nil {
					return explainJobError(args[0], err)
				}
				family, err := jobs.Family(c.Context(), n, d.ID)
				if err != nil {
					return explainJobError(args[0], err)
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(struct {
						jobs.Detail
						Family []jobs.Relative `json:"family"`
					}{d, family})
				}
				p.printJob(d, family, t.now())
				return nil
			})
		},
	}
}

func (p printer) printJob(d jobs.Detail, family []jobs.Relative, now time.Time) {
	p.printLine("%s  %s  %s", sanitize(d.ID), sanitize(d.Kind), p.paintJobStatus(d.Job))
	field := func(name, value string) {
		if value != "" {
			p.printLine("  %-10s %s", name, sanitize(value))
		}
	}
	field("updated", formatAge(d.Changed, now)+" ago")
	field("labels", formatLabels(d.Labels))
	field("parent", d.Parent)
	field("node", d.Node)
	if d.Attempt > 0 {
		field("attempt", formatAttempt(d.Job))
	}
	if d.Continuations > 0 {
		field("continued", formatPlural(d.Continuations, "time"))
	}
	if d.State == jobs.Running {
		field("in step", d.Step)
	} else {
		field("failed in", d.Step)
	}
	field("reason", d.Reason)
	field("waits for", d.WaitsFor)
	field("cases", strings.Join(d.Cases, ", "))
	if due := cmp.Or(d.NextRun, d.Due); !due.IsZero() {
		field("due", "in "+formatAge(now, due))
	}
	if d.Code != 0 {
		field("code", fmt.Sprint(d.Code))
	}
	field("error", d.Error)
	for _, name := range slices.Sorted(maps.Keys(d.Shapes)) {
		if shape := d.Shapes[name]; shape != "" {
			field("expects", name+": "+shape)
		}
	}
	field("undos", strings.Join(d.Undos, ", "))
	field("input", d.Input)
	field("progress", string(d.Progress))
	field("result", string(d.Result))
	if d.ResultDropped {
		field("result", "dropped, because the jobs bucket was nearly full")
	}
	field("actions", strings.Join(d.Actions, ", "))

	if rows := formatTimeline(d.Timeline); len(rows) > 0 {
		p.printLine("")
		p.printTable([]string{"<TIME (" + now.Local().Format("MST") + ")", "<EVENT", "<DETAILS"}, rows)
	}
	if d.Omitted > 0 {
		p.printLine("%s", p.dim("Not shown: "+formatPlural(d.Omitted, "earlier event")))
	}
	p.printFamily(family, now)
	if d.DeadLetter != 0 {
		p.printLine("\n%s", p.dim(fmt.Sprintf("Its message is a dead letter: catga dead show %d", d.DeadLetter)))
		p.printLine("%s", p.dim("To run it again: catga jobs retry "+quoteJobID(d.ID)))
	}
	if d.FailingUndo != "" && slices.Contains(d.Actions, "skip-undo") {
		p.printLine("%s", p.dim("To give up on the undo "+sanitize(d.FailingUndo)+": catga jobs skip-undo "+quoteJobID(d.ID)))
	}
	hasFailedChild := func(r jobs.Relative) bool { return r.ChildStates[jobs.Failed] > 0 }
	if (d.DeadLetter != 0 || !d.State.Ended()) && slices.ContainsFunc(family, hasFailedChild) {
		p.printLine("%s", p.dim("To retry it with its failed descendants: catga jobs retry --children "+quoteJobID(d.ID)))
	}
}

// printFamily prints the tree of a job's relatives, if it has any.
func (p printer) printFamily(family []jobs.Relative, now time.Time) {
	if len(family) == 1 && family[0].Children == 0 {
		return
	}
	var rows [][]string
	for _, r := range family {
		id := strings.Repeat("  ", r.Depth-family[0].Depth) + sanitize(r.ID)
		rows = append(rows, []string{id, sanitize(r.Kind), p.paintJobStatus(r.Job), formatChildren(r), formatJobNote(r.Job, now)})
	}
	p.printLine("")
	p.printTable([]string{"<FAMILY", "<KIND", "<STATUS", "<CHILDREN", "<NOTE"}, rows)
}

func formatChildren(r jobs.Relative) string {
	text, unknown := formatStates(r.ChildStates), r.Children
	for _, n := range r.ChildStates {
		unknown -= n
	}
	if unknown > 0 {
		text = strings.TrimPrefix(text+", "+formatCount(unknown)+" expired or not read", ", ")
	}
	if r.Omitted > 0 {
		text += " (" + formatCount(r.Omitted) + " not shown)"
	}
	return text
}

// formatTimeline returns a row for each event, but only one for consecutive attempts that have failed with the same error.
func formatTimeline(events []jobs.Event) (rows [][]string) {
	for i := 0; i < len(events); i++ {
		first := events[i]
		i += countRepeats(events[i:])
		e := events[i]
		details := describeEvent(e)
		if e.Attempt != first.Attempt {
			details = fmt.Sprintf("attempts %d to %d: %s", first.Attempt, e.Attempt, details)
		}
		rows = append(rows, []string{formatEventTime(e.Time), sanitize(string(e.Type)), sanitize(details)})
	}
	return rows
}

// countRepeats returns how many events after the first only repeat its error, including the starts of their attempts.
func countRepeats(events []jobs.Event) (n int) {
	for i := 1; i < len(events) && events[0].Type == jobs.EventError; i++ {
		switch e, last := events[i], events[n]; {
		case e.Type == jobs.EventAttempt && i == n+1:
		case e.Type == jobs.EventError && e.Error == last.Error && e.Name == last.Name && e.Attempt > last.Attempt:
			n = i
		default:
			return n
		}
	}
	return n
}

func formatEventTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format("2006-01-02 15:04:05.000")
}

func describeEvent(e jobs.Event) string {
	var parts []string
	if e.Type == jobs.EventAttempt {
		parts = append(parts, fmt.Sprintf("%d on %s", e.Attempt, e.Node))
	}
	name := e.Name
	switch {
	case e.Type == jobs.EventUndoing:
		name += " (its undos run before the job ends)"
	case name != "" && strings.HasPrefix(e.Error, "undo "+name+":"):
		name = ""
	case name != "" && (e.Type == jobs.EventError || e.Type == jobs.EventFailed):
		name = "in " + name
	}
	for _, text := range []string{name, e.Error} {
		if text != "" {
			parts = append(parts, text)
		}
	}
	if e.Unreceived {
		parts = append(parts, "no wait has taken it")
	}
	if !e.Began.IsZero() {
		parts = append(parts, "took "+e.Time.Sub(e.Began).String())
	}
	if e.Value != "" {
		parts = append(parts, "value "+shortenCell(e.Value))
	}
	if !e.Until.IsZero() {
		parts = append(parts, "until "+formatEventTime(e.Until))
	}
	return strings.Join(parts, ", ")
}

// quoteJobID returns an ID as the last argument of a suggested command. An ID that a shell or the flag parser would
// interpret becomes a placeholder, because no quoting suits every shell.
func quoteJobID(id string) string {
	isSpecial := func(c rune) bool {
		return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:", c)
	}
	if strings.HasPrefix(id, "-") || strings.ContainsFunc(id, isSpecial) {
		return "ID"
	}
	return id
}

// jobCompletions offers the IDs of the most recently updated jobs in some states, where "" stands for all. If
// action is not empty, it must apply to them.
func jobCompletions(action string, states ...jobs.State) func(context.Context, *cluster.Node) []string {
	return func(ctx context.Context, n *cluster.Node) (words []string) {
		for _, state := range states {
			page, _ := jobs.List(ctx, n, jobs.Filter{State: state, MaxWait: completionTimeout / 8})
			for _, j := range page.Jobs {
				if sanitize(j.ID) == j.ID && (action == "" || slices.Contains(j.Actions, action)) {
					words = append(words, j.ID+"\t"+sanitize(fmt.Sprintf("%s, %s", j.Kind, j.Status)))
				}
			}
		}
		return words
	}
}
