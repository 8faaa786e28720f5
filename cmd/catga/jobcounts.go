package main

import (
	"cmp"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/jobs"
)

func newJobsCount(t *target) *cobra.Command {
	var f jobFilter
	c := &cobra.Command{
		Use: "count", Short: "Count jobs by status, and suspended jobs by what they wait for", Args: cobra.NoArgs,
		Long: `Counts the jobs that match all flags. It reads each of them, and shows its progress on a terminal.
With --state waiting, it skips the finished jobs.`,
		Example: "  catga jobs count\n  catga jobs count --kind checkout --state waiting",
		RunE: func(c *cobra.Command, _ []string) error {
			filter, err := f.parse(c)
			if err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				// A count keeps almost none of the records that it decodes, so a small heap would be collected all the time.
				defer debug.SetGCPercent(debug.SetGCPercent(400))

				operator := newJobOperator(t, c, n, nil)
				counts, err := jobs.Count(c.Context(), n, f.withPeriod(filter, t.now()))
				operator.progress.clear()
				if err != nil {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(counts)
				}
				p.printJobCounts(counts, t.now())
				return nil
			})
		},
	}
	f.addFlags(t, c)
	return c
}

func (p printer) printJobCounts(counts jobs.Counts, now time.Time) {
	p.printLine("%s", cmp.Or(formatStatuses(counts.Statuses), "No jobs found."))
	if len(counts.Waits) == 0 {
		return
	}
	var rows [][]string
	for _, w := range counts.Waits {
		rows = append(rows, []string{
			sanitize(w.Kind), shortenCell(sanitize(w.WaitsFor)), formatCount(w.Jobs), formatAge(w.Since, now), sanitize(w.Oldest),
		})
	}
	p.printLine("")
	p.printTable([]string{"<KIND", "<WAITS FOR", "SUSPENDED", "LONGEST", "<OLDEST JOB"}, rows)
}

// formatStatuses returns a text such as "2 retrying, 1 failed".
func formatStatuses(counts map[string]int) string {
	return formatCounts(counts, append(waitingStatuses(), "running", "done", "failed", "canceled"))
}

// formatStates returns a text such as "2 waiting, 1 failed".
func formatStates(counts map[jobs.State]int) string { return formatCounts(counts, jobStates()) }

func formatCounts[T ~string](counts map[T]int, order []T) string {
	var parts []string
	for _, state := range order {
		if n := counts[state]; n > 0 {
			parts = append(parts, formatCount(n)+" "+string(state))
		}
	}
	return strings.Join(parts, ", ")
}

// formatSuspended marks a lower bound with a plus sign.
func formatSuspended(k dashboard.Kind, s *dashboard.State) string {
	if s.SuspendedPartial && k.Suspended > 0 {
		return formatCount(k.Suspended) + "+"
	}
	return formatCount(k.Suspended)
}

func (p printer) printSuspendedHint(s *dashboard.State) {
	const command = "catga jobs count --state waiting"
	if s.SuspendedPartial {
		p.printLine("%s", p.dim("Not all suspended jobs were counted. To count them, run: "+command))
		return
	}
	for _, k := range s.Kinds {
		if k.Suspended > 0 {
			p.printLine("%s", p.dim("To see what the suspended jobs wait for, run: "+command))
			return
		}
	}
}
