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

const shortID = 6 // digits of the ID of a group that people type

func newDead(t *target) *cobra.Command {
	ls := newDeadLs(t)
	c := &cobra.Command{
		Use: "dead", Short: "Messages that could not be handled: list, read, send again, delete", Args: cobra.NoArgs, RunE: ls.RunE,
		Long: `A message whose handler fails for good becomes a dead letter. It stays until you send it again or delete it.

catga dead lists them in groups of the same kind and reason. Read one, mend the handler, then replay the group.`,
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
		Use: "ls", Short: "Groups of the same kind and reason", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.observe(c.Context(), func(n *cluster.Node) error {
				groups, err := n.DeadLetters().Groups(c.Context(), f.of(time.Now()))
				if err != nil {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.json(documents(groups))
				}
				if len(groups) == 0 {
					p.line("%s", "No dead letters.")
					return nil
				}
				var rows [][]string
				for _, g := range groups {
					rows = append(rows, []string{g.ID[:shortID], safe(g.Kind), num(g.Count), since(g.Last, time.Now()) + " ago", safe(g.Reason)})
				}
				p.table([]string{"<GROUP", "<KIND", "COUNT", "LATEST", "<REASON"}, rows)
				p.line("%s", p.dim("Send a group again: catga dead replay "+groups[0].ID[:shortID]))
				return nil
			})
		},
	}
	f.flags(t, c)
	return c
}

// groupDocument is a group as the API of the dashboard has it.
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

func documents(groups []cluster.DeadGroup) []groupDocument {
	all := make([]groupDocument, len(groups))
	for i, g := range groups {
		all[i] = groupDocument{g.ID, g.Kind, g.Reason, g.Count, g.First.UTC(), g.Last.UTC(), g.Nodes, g.From}
	}
	return all
}

// filter are the flags that choose dead letters.
type filter struct {
	kind string
	ago  time.Duration
}

func (f *filter) flags(t *target, c *cobra.Command) {
	c.Flags().StringVar(&f.kind, "kind", "", "only this kind")
	t.flag(c, "kind", kinds)
	c.Flags().DurationVar(&f.ago, "since", 0, "only those of the last time, such as 1h")
}

func (f *filter) of(now time.Time) cluster.DeadFilter {
	d := cluster.DeadFilter{Kind: f.kind}
	if f.ago > 0 {
		d.Since = now.Add(-f.ago)
	}
	return d
}

func newDeadShow(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "show GROUP|NUMBER", Short: "One message with its error, headers, body and stack", Args: cobra.ExactArgs(1),
		Long:              "Prints the newest message of a group, or the one with this number.",
		Example:           "  catga dead show e7a03d\n  catga dead show 1214",
		ValidArgsFunction: t.completes(false, groups),
		RunE: func(c *cobra.Command, args []string) error {
			return t.observe(c.Context(), func(n *cluster.Node) error {
				letters := n.DeadLetters()
				l, err := newest(c, letters, args[0])
				if seq, bad := strconv.ParseUint(args[0], 10, 64); err != nil && bad == nil {
					l, err = letters.Get(c.Context(), seq)
				}
				if err != nil {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.json(map[string]any{
						"seq": l.Seq, "kind": l.Kind, "id": l.ID, "key": l.Key, "from": l.From, "node": l.Node, "reason": l.Reason, "stack": l.Stack,
						"attempts": l.Attempts, "sent": l.Sent.UTC(), "died": l.Died.UTC(), "header": l.Header, "body": string(l.Message.Data),
					})
				}
				p.line("%d  %s  %s", l.Seq, safe(l.Kind), safe(l.ID))
				p.line("  %s", p.bad(safe(l.Reason)))
				p.line("  from %s, failed on %s after %s, %s ago", safe(l.From), safe(l.Node), plural(l.Attempts, "attempt"), since(l.Died, time.Now()))
				for _, name := range slices.Sorted(maps.Keys(l.Header)) {
					if wire.IsProtocolHeader(name) { // said above
						continue
					}
					p.line("  %s: %s", safe(name), safe(strings.Join(l.Header[name], ", ")))
				}
				p.text("\n"+string(l.Message.Data), p.plain)
				if l.Stack != "" {
					p.text("\n"+l.Stack, p.dim)
				}
				p.line("\n%s", p.dim(fmt.Sprintf("Send it again: catga dead replay %d", l.Seq)))
				return nil
			})
		},
	}
}

// newest returns the newest letter of a group.
func newest(c *cobra.Command, letters cluster.DeadLetters, group string) (last cluster.DeadLetter, err error) {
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

// newSettle is replay or drop.
func newSettle(t *target, verb string) *cobra.Command {
	var f filter
	var perSecond float64
	yes := false
	short, done := "Send them again", "replayed. What fails again is back in catga dead"
	if verb == "drop" {
		short, done = "Delete them for good", "deleted"
	}
	c := &cobra.Command{
		Use: verb + " [GROUP|NUMBER...]", Short: short,
		Long:              short + ". Name groups or numbers, or choose them with --kind and --since.",
		Example:           "  catga dead " + verb + " e7a03d\n  catga dead " + verb + " --kind email.send --since 1h --yes",
		ValidArgsFunction: t.completes(true, groups),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 && f.kind == "" && f.ago == 0 {
				return errors.New("name groups or numbers, or choose with --kind or --since: catga dead ls lists them")
			}
			return t.observe(c.Context(), func(n *cluster.Node) error {
				letters, p := n.DeadLetters(), newPrinter(c.OutOrStdout())
				picks, seqs, total, err := choose(c, letters, args, f)
				if err != nil {
					return err
				}
				if total == 0 {
					return errors.New("there are no such dead letters")
				}
				if !yes {
					if err := confirm(c, fmt.Sprintf("%s: %s?", short, plural(total, "message"))); err != nil {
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
					return errors.Join(p.json(map[string]int{"done": count, "left": total - count}), err)
				}
				p.line("%s %s.", plural(count, "message"), done)
				return err
			})
		},
	}
	f.flags(t, c)
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	if verb == "replay" {
		c.Flags().Float64Var(&perSecond, "per-second", 0, "send at most so many in a second (default no limit)")
	}
	return c
}

// choose returns what the arguments and flags choose, and how many letters that are.
func choose(c *cobra.Command, letters cluster.DeadLetters, args []string, f filter) (picks []cluster.DeadFilter, seqs []uint64, total int, err error) {
	chosen := f.of(time.Now())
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

// confirm asks a question. Without a terminal, nobody can answer.
func confirm(c *cobra.Command, question string) error {
	if _, file := c.InOrStdin().(*os.File); file && !isTerminal(c.InOrStdin()) {
		return errors.New("nobody can confirm this without a terminal: add --yes")
	}
	fmt.Fprint(c.OutOrStdout(), question+" [y/N] ")
	answer, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if a := strings.ToLower(strings.TrimSpace(answer)); a != "y" && a != "yes" {
		return errors.New("nothing was changed")
	}
	return nil
}
