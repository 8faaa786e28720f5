package main

import (
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"
)

// withDefaultSubcommand returns a command that has ls as a subcommand, and runs it if no subcommand is given.
func withDefaultSubcommand(ls *cobra.Command, name, short string) *cobra.Command {
	c := &cobra.Command{Use: name, Short: short, Args: cobra.NoArgs, RunE: ls.RunE}
	c.AddCommand(ls)
	return c
}

// printList prints the document of a listing as JSON, or else its rows, or the text none if there are no rows.
func (t *target) printList(c *cobra.Command, document any, none string, head []string, rows [][]string) error {
	p := newPrinter(c.OutOrStdout())
	if t.json {
		return p.printJSON(document)
	}
	if len(rows) == 0 {
		p.printLine("%s", none)
	}
	p.printTableIfAny(head, rows)
	return nil
}

// printTableIfAny is like printTable, but omits the heading of an empty table.
func (p printer) printTableIfAny(head []string, rows [][]string) {
	if len(rows) > 0 {
		p.printTable(head, rows)
	}
}

// wouldMixProgress reports whether progress could end up in output that is meant for a program. "kubectl exec -t" and "ssh -t"
// merge standard error into standard output, and the command cannot tell them from a screen.
func wouldMixProgress(c *cobra.Command, isForProgram bool) bool {
	return isForProgram && isTerminal(c.OutOrStdout())
}

// newProgressLine returns a function that replaces a status line on standard error, if that is a terminal. An empty text
// clears the line. isForProgram says that a program may read the output of the command.
func newProgressLine(c *cobra.Command, isForProgram bool) func(text string) {
	if !isTerminal(c.ErrOrStderr()) || wouldMixProgress(c, isForProgram) {
		return func(string) {}
	}
	return func(text string) { fmt.Fprintf(c.ErrOrStderr(), "\r%-50s\r", text) }
}

// progressCounter shows on the status line how far a bulk operation has come. It is safe for concurrent use.
type progressCounter struct {
	showLine func(text string)

	mu      sync.Mutex
	shownAt time.Time
}

func newProgressCounter(c *cobra.Command, isForProgram bool) *progressCounter {
	return &progressCounter{showLine: newProgressLine(c, isForProgram)}
}

// show displays a text such as "Canceled 1,200 of 4,000", unless the line has just changed. A total of 0 is unknown.
func (p *progressCounter) show(verb string, done, total int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.shownAt) < progressInterval {
		return
	}

	p.shownAt = time.Now()
	text := verb + " " + formatCount(done)
	if total > 0 {
		text += " of " + formatCount(total)
	}
	p.showLine(text)
}

func (p *progressCounter) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shownAt = time.Time{}
	p.showLine("")
}

// formatRelative formats a time as "3 min ago" or "in 2 h". The zero time is blank.
func formatRelative(t, now time.Time) string {
	switch {
	case t.IsZero():
		return ""
	case t.After(now):
		return "in " + formatAge(now, t)
	}
	return formatAge(t, now) + " ago"
}
