package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

const shortID = 6 // digits of a group ID that are displayed and accepted

func newDead(t *target) *cobra.Command {
	ls := newDeadLs(t)
	c := &cobra.Command{
		Use: "dead", Short: "List, show, replay and drop dead letters", Args: cobra.NoArgs, RunE: ls.RunE,
		Long: `A message that fails permanently or runs out of retries becomes a dead letter, which you can replay or drop.

"catga dead" lists the dead letters, grouped by kind and error. Inspect one, fix the cause, then replay its group.`,
		Example: `  catga dead
  catga dead show e7a03d
  catga dead replay e7a03d --per-second 50
  catga dead drop --kind email.send --since 1h`,
	}
	c.AddCommand(ls, newDeadShow(t), newSettle(t, "replay"), newSettle(t, "drop"))
	return c
}

func newDeadLs(t *target) *cobra.Command {
	var f filter
	c := &cobra.Command{
		Use: "ls", Short: "List dead letters, grouped by kind and error", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				groups, err := n.DeadLetters().Groups(c.Context(), f.toDeadFilter(time.Now()))
				if err != nil {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(toGroupDocuments(groups))
				}
				if len(groups) == 0 {
					p.printLine("%s", "No dead letters.")
					return nil
				}
				var rows [][]string
				for _, g := range groups {
					rows = append(rows, []string{
						g.ID[:shortID], sanitize(g.Kind), formatCount(g.Count),
						formatAge(g.Last, time.Now()) + " ago", sanitize(g.Reason),
					})
				}
				p.printTable([]string{"<GROUP", "<KIND", "COUNT", "LATEST", "<ERROR"}, rows)
				p.printLine("%s", p.dim("To replay a group: catga dead replay "+groups[0].ID[:shortID]))
				return nil
			})
		},
	}
	f.addFlags(t, c)
	return c
}

// groupDocument is the JSON form of a group, the same as in the dashboard's API.
type groupDocument struct {
	ID     string    `json:"id"`
	Kind   string    `json:"kind"`
	Reason string    `json:"reason"`
	Count  int       `json:"count"`
	First  time.Time `json:"first"`
	Last   time.Time `json:"last"`
	Nodes  []string  `json:"nodes"`
	From   []string  `json:"from"`
}

func toGroupDocuments(groups []cluster.DeadGroup) []groupDocument {
	all := make([]groupDocument, len(groups))
	for i, g := range groups {
		all[i] = groupDocument{g.ID, g.Kind, g.Reason, g.Count, g.First.UTC(), g.Last.UTC(), g.Nodes, g.From}
	}
	return all
}

// filter holds the flags that select dead letters.
type filter struct {
	kind string
	ago  time.Duration
}

func (f *filter) addFlags(t *target, c *cobra.Command) {
	c.Flags().StringVar(&f.kind, "kind", "", "select only dead letters of this kind")
	t.completeFlag(c, "kind", kindCompletions)
	c.Flags().DurationVar(&f.ago, "since", 0, "select only dead letters newer than this, such as 1h")
}

func (f *filter) toDeadFilter(now time.Time) cluster.DeadFilter {
	d := cluster.DeadFilter{Kind: f.kind}
	if f.ago > 0 {
		d.Since = now.Add(-f.ago)
	}
	return d
}

func newDeadShow(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "show GROUP|NUMBER", Short: "Show a dead letter's error, headers, body and stack trace",
		Args:              cobra.ExactArgs(1),
		Long:              "Shows the newest dead letter of a group, or the dead letter with the given sequence number.",
		Example:           "  catga dead show e7a03d\n  catga dead show 1214",
		ValidArgsFunction: t.completeArgs(false, groupCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				letters := n.DeadLetters()
				l, err := newestInGroup(c, letters, args[0])
				if seq, bad := strconv.ParseUint(args[0], 10, 64); err != nil && bad == nil {
					l, err = letters.Get(c.Context(), seq)
				}
				if err != nil {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(map[string]any{
						"seq": l.Seq, "kind": l.Kind, "id": l.ID, "key": l.Key, "from": l.From, "node": l.Node,
						"reason": l.Reason, "stack": l.Stack,
						"attempts": l.Attempts, "sent": l.Sent.UTC(), "died": l.Died.UTC(), "header": l.Header,
						"body": string(l.Message.Data),
					})
				}
				p.printLine("%d  %s  %s", l.Seq, sanitize(l.Kind), sanitize(l.ID))
				p.printLine("  %s", p.bad(sanitize(l.Reason)))
				p.printLine("  from %s, failed on %s after %s, %s ago", sanitize(l.From), sanitize(l.Node),
					formatPlural(l.Attempts, "attempt"), formatAge(l.Died, time.Now()))
				for _, name := range slices.Sorted(maps.Keys(l.Header)) {
					if wire.IsProtocolHeader(name) { // already summarized above
						continue
					}
					p.printLine("  %s: %s", sanitize(name), sanitize(strings.Join(l.Header[name], ", ")))
				}
				p.printText("\n"+string(l.Message.Data), p.plain)
				if l.Stack != "" {
					p.printText("\n"+l.Stack, p.dim)
				}
				p.printLine("\n%s", p.dim(fmt.Sprintf("To replay it: catga dead replay %d", l.Seq)))
				return nil
			})
		},
	}
}

// newestInGroup returns the newest dead letter of a group.
func newestInGroup(c *cobra.Command, letters cluster.DeadLetters, group string) (last cluster.DeadLetter, err error) {
	g, err := findGroup(c, letters, group)
	if err != nil {
		return last, err
	}
	for l, err := range letters.Find(c.Context(), cluster.DeadFilter{Group: g.ID}) {
		if err != nil {
			return last, err
		}
		last = l
	}
	return last, nil
}

func findGroup(c *cobra.Command, letters cluster.DeadLetters, id string) (cluster.DeadGroup, error) {
	groups, err := letters.Groups(c.Context(), cluster.DeadFilter{})
	if err != nil {
		return cluster.DeadGroup{}, err
	}
	i := slices.IndexFunc(groups, func(g cluster.DeadGroup) bool { return len(id) >= shortID && strings.HasPrefix(g.ID, id) })
	if i < 0 {
		return cluster.DeadGroup{}, fmt.Errorf("there is no group or dead letter %s: catga dead ls lists the groups", id)
	}
	return groups[i], nil
}

// newSettle returns the command "replay" or "drop".
func newSettle(t *target, verb string) *cobra.Command {
	var f filter
	var perSecond float64
	yes := false
	short, done := "Replay dead letters", "replayed. Messages that fail again return to the dead letters"
	if verb == "drop" {
		short, done = "Delete dead letters permanently", "deleted"
	}
	c := &cobra.Command{
		Use: verb + " [GROUP|NUMBER...]", Short: short,
		Long:              short + ". Specify groups or sequence numbers, or select with --kind and --since.",
		Example:           "  catga dead " + verb + " e7a03d\n  catga dead " + verb + " --kind email.send --since 1h --yes",
		ValidArgsFunction: t.completeArgs(true, groupCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 && f.kind == "" && f.ago == 0 {
				return errors.New("specify groups or sequence numbers, or select with --kind or --since; catga dead ls lists the groups")
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				letters, p := n.DeadLetters(), newPrinter(c.OutOrStdout())
				picks, seqs, total, err := selectLetters(c, letters, args, f)
				if err != nil {
					return err
				}
				if total == 0 {
					return errors.New("no dead letters match")
				}
				if !yes {
					if err := confirm(c, fmt.Sprintf("%s: %s?", short, formatPlural(total, "message"))); err != nil {
						return err
					}
				}
				count, err := 0, error(nil)
				for _, seq := range seqs {
					do := letters.Replay
					if verb == "drop" {
						do = letters.Drop
					}
					if err = do(c.Context(), seq); err != nil {
						break
					}
					count++
				}
				for _, pick := range picks {
					pick.PerSecond = perSecond
					do := letters.ReplayAll
					if verb == "drop" {
						do = letters.DropAll
					}
					done := 0
					if err == nil {
						done, err = do(c.Context(), pick)
					}
					count += done
				}
				if t.json {
					return errors.Join(p.printJSON(map[string]int{"done": count, "left": total - count}), err)
				}
				p.printLine("%s %s.", formatPlural(count, "message"), done)
				return err
			})
		},
	}
	f.addFlags(t, c)
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	if verb == "replay" {
		c.Flags().Float64Var(&perSecond, "per-second", 0, "replay at most this many messages per second (default no limit)")
	}
	return c
}

// selectLetters resolves the arguments and flags, and counts the dead letters that they select.
func selectLetters(c *cobra.Command, letters cluster.DeadLetters, args []string, f filter) (picks []cluster.DeadFilter, seqs []uint64, total int, err error) {
	chosen := f.toDeadFilter(time.Now())
	if len(args) == 0 {
		picks = append(picks, chosen)
	}
	for _, arg := range args {
		if g, err := findGroup(c, letters, arg); err == nil {
			pick := chosen
			pick.Group = g.ID
			picks = append(picks, pick)
			continue
		}
		seq, bad := strconv.ParseUint(arg, 10, 64)
		if bad != nil {
			return nil, nil, 0, fmt.Errorf("there is no group or dead letter %s: catga dead ls lists the groups", arg)
		}
		seqs = append(seqs, seq)
	}
	total = len(seqs)
	for _, pick := range picks {
		groups, err := letters.Groups(c.Context(), pick)
		if err != nil {
			return nil, nil, 0, err
		}
		for _, g := range groups {
			total += g.Count
		}
	}
	return picks, seqs, total, nil
}

// confirm asks a yes-or-no question. It fails if standard input is not a terminal.
func confirm(c *cobra.Command, question string) error {
	if _, file := c.InOrStdin().(*os.File); file && !isTerminal(c.InOrStdin()) {
		return errors.New("cannot ask for confirmation because standard input is not a terminal: add --yes")
	}
	fmt.Fprint(c.OutOrStdout(), question+" [y/N] ")
	answer, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if a := strings.ToLower(strings.TrimSpace(answer)); a != "y" && a != "yes" {
		return errors.New("canceled; nothing was changed")
	}
	return nil
}
