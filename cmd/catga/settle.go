package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/deadletters"
)

// newSettle returns the command "replay" or "drop".
func newSettle(t *target, verb string) *cobra.Command {
	var f filter
	var perSecond float64
	yes := false
	short, done := "Replay dead letters", "replayed. Messages that fail again return to the dead letters"
	action := deadletters.Replay
	if verb == "drop" {
		short, done, action = "Delete dead letters permanently", "deleted", deadletters.Drop
	}
	c := &cobra.Command{
		Use: verb + " [GROUP|NUMBER...]", Short: short, Args: noEmptyArgs,
		Long: short + `. Specify groups or sequence numbers, or select with the flags.
If you do both, the flags narrow the groups and numbers.

Dead letters that arrive after the count are ignored. Nothing changes if an argument is unknown or ambiguous.
The command shows its progress on a terminal. After Ctrl-C or an error, repeat it to continue.`,
		Example:           "  catga dead " + verb + " e7a03d\n  catga dead " + verb + " --kind email.send --since 1h --yes",
		ValidArgsFunction: t.completeArgs(true, groupCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			if err := cmp.Or(rejectEmptyFlags(c.Flags(), "kind"), f.checkSearch(c)); err != nil {
				return err
			}
			switch {
			case c.Flags().Changed("since") && f.ago <= 0:
				return errSinceNotPositive
			case !(perSecond >= 0): // also true for NaN
				return errors.New("--per-second must be positive, or 0 for no limit")
			case len(args) == 0 && f.isEmpty():
				return errors.New("specify groups or sequence numbers, or select with --kind, --key, --lane, --header or --since; " +
					"catga dead ls lists the groups")
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				ctx, letters := c.Context(), n.DeadLetters()
				progress := newProgressCounter(c, t.json)
				seqs, err := selectLetters(ctx, letters, args, f.toDeadFilter(t.now()), progress)
				progress.clear()
				if err != nil {
					return err
				}
				if len(seqs) == 0 {
					return errors.New("no dead letters match")
				}
				if !yes {
					question := fmt.Sprintf("%s: %s of cluster %s at %s?",
						short, formatPlural(len(seqs), "message"), n.Cluster(), n.Conn().ConnectedAddr())
					if err := confirm(c, question); err != nil {
						return err
					}
				}
				count, err := settleLetters(ctx, letters, seqs, deadletters.Settlement{Action: action, PerSecond: perSecond}, progress)
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return errors.Join(p.printJSON(map[string]int{"done": count, "left": len(seqs) - count}), err)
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

// selectLetters returns the sequence numbers of the dead letters that match both the filter and, if there are any, the
// arguments, oldest first. The command acts on this fixed list, so it never touches a dead letter that arrives after
// the user has confirmed.
func selectLetters(
	ctx context.Context, letters cluster.DeadLetters, args []string, f cluster.DeadFilter, progress *progressCounter,
) (seqs []uint64, err error) {
	refs, err := resolveArgs(ctx, letters, args)
	if err != nil {
		return nil, err
	}
	groups := map[string]bool{}
	if len(args) == 0 {
		groups[""] = true // a filter without a group matches all of them
	}
	for _, ref := range refs {
		switch l := ref.letter; {
		case ref.group.ID != "":
			groups[ref.group.ID] = true
		case matchesLetter(f, l):
			seqs = append(seqs, l.Seq)
		}
	}
	for f.Group = range groups {
		for l, err := range letters.Find(ctx, f) {
			if err != nil {
				return nil, err
			}
			seqs = append(seqs, l.Seq)
			progress.show("Found", len(seqs), 0)
		}
	}
	slices.Sort(seqs)
	return slices.Compact(seqs), nil
}

// matchesLetter reports whether a dead letter that was given by its number also matches the flags.
func matchesLetter(f cluster.DeadFilter, l cluster.DeadLetter) bool {
	hasHeader := f.Header == ""
	for name, values := range l.Header {
		if strings.EqualFold(name, f.Header) && (f.HeaderValue == "" || slices.Contains(values, f.HeaderValue)) {
			hasHeader = true
		}
	}
	return hasHeader && cmp.Or(f.Kind, l.Kind) == l.Kind && cmp.Or(f.Key, l.Key) == l.Key &&
		cmp.Or(f.Lane, l.Lane) == l.Lane && !l.Died.Before(f.Since)
}

// letterRef is what an argument refers to: a group or, if the group has no ID, a single dead letter.
type letterRef struct {
	group  cluster.DeadGroup
	letter cluster.DeadLetter
}

// resolveArgs resolves sequence numbers and group IDs, which may be shortened to shortID digits.
func resolveArgs(ctx context.Context, letters cluster.DeadLetters, args []string) (refs []letterRef, err error) {
	var groups []cluster.DeadGroup
	// Grouping reads all dead letters. Sequence numbers are longer than group IDs, so they do not need it.
	if slices.ContainsFunc(args, func(arg string) bool { return len(arg) >= shortID && len(arg) <= fullID }) {
		if groups, err = letters.Groups(ctx, cluster.DeadFilter{}); err != nil {
			return nil, err
		}
	}
	for _, arg := range args {
		var ids []string
		var group cluster.DeadGroup
		for _, g := range groups {
			if len(arg) >= shortID && strings.HasPrefix(g.ID, arg) {
				ids, group = append(ids, g.ID), g
			}
		}
		if len(ids) > 1 {
			return nil, fmt.Errorf("%s matches several groups: use %s", arg, strings.Join(ids, " or "))
		}
		if len(ids) == 1 {
			refs = append(refs, letterRef{group: group})
			continue
		}
		l, err := cluster.DeadLetter{}, cluster.ErrNoDeadLetter
		if seq, parseErr := strconv.ParseUint(arg, 10, 64); parseErr == nil && seq > 0 {
			l, err = letters.Get(ctx, seq)
		}
		if errors.Is(err, cluster.ErrNoDeadLetter) {
			return nil, fmt.Errorf("there is no group or dead letter %s: catga dead ls lists the groups", arg)
		}
		if err != nil {
			return nil, err
		}
		refs = append(refs, letterRef{letter: l})
	}
	return refs, nil
}

// settleLetters replays or drops dead letters, and returns their number.
func settleLetters(
	ctx context.Context, public cluster.DeadLetters, seqs []uint64, s deadletters.Settlement, progress *progressCounter,
) (int, error) {
	letters, err := deadletters.Of(public)
	if err != nil {
		return 0, err
	}

	defer progress.clear()
	done := 0
	s.OnSettled = func(uint64) {
		done++
		progress.show("Finished", done, len(seqs))
	}
	return letters.Settle(ctx, seqs, s)
}

// confirm asks a yes-or-no question on standard error. It fails if standard input is not a terminal.
func confirm(c *cobra.Command, question string) error {
	if _, file := c.InOrStdin().(*os.File); file && !isTerminal(c.InOrStdin()) {
		return errors.New("cannot ask for confirmation because standard input is not a terminal: add --yes")
	}
	fmt.Fprint(c.ErrOrStderr(), question+" [y/N] ")
	answer, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if a := strings.ToLower(strings.TrimSpace(answer)); a != "y" && a != "yes" {
		return errors.New("canceled; nothing was changed")
	}
	return nil
}
