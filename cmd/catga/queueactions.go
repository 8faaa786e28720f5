package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

func newQueueRun(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "run REF...", Short: "End the delay or backoff of queued messages",
		Long: "Makes delayed and retrying messages due immediately. Limits and pauses still apply.",
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), noEmptyArgs),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				refs, err := resolveRefs(c.Context(), n, args)
				if err != nil {
					return err
				}
				done, err := forEachRef(c.Context(), refs, n.Queued().RunNow)
				return t.printOutcome(c, done, "made due", err)
			})
		},
	}
}

func newQueueDrop(t *target) *cobra.Command {
	yes := false
	c := &cobra.Command{
		Use: "drop REF...", Short: "Delete queued messages permanently",
		Long: `Deletes queued messages and cancels their jobs. Dropping the first message of a key unblocks that key.
A job keeps its message until its undos have run. To give up on an undo, use "catga jobs skip-undo".`,
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), noEmptyArgs),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				refs, err := resolveRefs(c.Context(), n, args)
				if err == nil && !yes {
					err = confirmDrop(c, n, len(refs))
				}
				if err != nil {
					return err
				}
				sortNewestFirst(refs)
				return t.dropMessages(c, n, refs)
			})
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// dropMessages drops messages, and reports separately the canceled jobs that keep their messages to run their undos.
func (t *target) dropMessages(c *cobra.Command, n *cluster.Node, refs []string) error {
	kept := 0
	done, err := forEachRef(c.Context(), refs, func(ctx context.Context, ref string) error {
		m, err := n.Queued().Get(ctx, ref)
		if err == nil {
			err = n.Queued().Drop(ctx, ref)
		}
		if err != nil || m.ID == "" || m.Group != "" {
			return err
		}
		if j, err := jobs.Get(ctx, n, m.ID); err == nil && j.Kind == m.Kind && j.Undoing {
			printWarning(c, undoingWarning, m.ID)
			kept++
		}
		return nil
	})
	if kept == 0 || t.json {
		return t.printOutcome(c, done, "deleted", err)
	}
	text := formatPlural(kept, "job") + " canceled, with undos still to run."
	if done > kept {
		text += " " + formatPlural(done-kept, "other message") + " deleted."
	}
	return errors.Join(t.printSuccess(c, "%s", text), err)
}

func newQueueDeadLetter(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "dead-letter REF...", Short: "Move queued messages to the dead letters",
		Long: `Makes queued messages dead letters, as if they had used up their retries, and fails their jobs. That unblocks their
keys, and "catga dead replay" brings them back. An event becomes a dead letter of one subscription only.`,
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), noEmptyArgs),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				refs, err := resolveRefs(c.Context(), n, args)
				if err != nil {
					return err
				}
				sortNewestFirst(refs)
				done, err := forEachRef(c.Context(), refs, n.Queued().DeadLetter)
				return t.printOutcome(c, done, "moved to the dead letters", err)
			})
		},
	}
}

// sortNewestFirst makes the first message of a key go last, or the next one would start. Refs end with a sequence.
func sortNewestFirst(refs []string) {
	slices.SortFunc(refs, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(b, a)) })
}

func newQueuePurge(t *target) *cobra.Command {
	var f queueFilter
	yes, dryRun := false, false
	c := &cobra.Command{
		Use: "purge", Short: "Delete the queued messages that match a filter", Args: cobra.NoArgs,
		Long: `Counts the waiting messages that match all flags, asks for confirmation, deletes them and cancels their jobs.
Messages that are sent after the count are not touched, and running handlers continue. Pause the kind first if no further
message may start in the meantime. The count can differ from the result if messages are being handled or moved.
Suspended jobs are not affected: cancel them with "catga jobs cancel".`,
		Example: "  catga queue purge --kind email.send --lane newsletter\n  catga queue purge --key order-17 --dry-run",
		RunE: func(c *cobra.Command, _ []string) error {
			filter, err := f.parse(c)
			if err != nil {
				return err
			}
			if !f.All && !slices.ContainsFunc([]string{"kind", "group", "key", "lane", "node", "id", "header"}, c.Flags().Changed) {
				return errors.New("select messages with --kind, --group, --key, --lane, --node, --id or --header, or pass --all")
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				filter.SentBefore = t.now()
				clearLine := t.reportProgress(c, &filter, new(string))
				count, err := n.Queued().Count(c.Context(), filter)
				clearLine()
				switch {
				case err != nil:
					return err
				case dryRun && t.json:
					return newPrinter(c.OutOrStdout()).printJSON(map[string]int{"matching": count})
				case dryRun:
					return t.printSuccess(c, "%s would be deleted.", formatPlural(count, "message"))
				case count == 0:
					return errors.New("no queued messages match")
				case !yes:
					if err := confirmDrop(c, n, count); err != nil {
						return err
					}
				}
				done, err := n.Queued().DropAll(c.Context(), filter)
				clearLine()
				if err != nil {
					return t.printOutcome(c, done, "deleted", err)
				}
				return t.printPurge(c, n, filter, count, done)
			})
		},
	}
	f.addFlags(t, c)
	c.Flags().BoolVar(&f.All, "all", false, "allow a purge that selects no kind, group, key, lane, node, ID or header")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only count the messages")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// printPurge reports a finished purge. It counts again, because a job that a drop cancels keeps its message for its undos.
func (t *target) printPurge(c *cobra.Command, n *cluster.Node, filter cluster.QueuedFilter, counted, dropped int) error {
	const listUndoing = "(catga jobs --status undoing)"
	filter.Progress = nil
	switch left, err := n.Queued().Count(c.Context(), filter); {
	case err != nil:
		printWarning(c, "cannot check whether matching messages are still queued: %v", err)
		return t.printOutcome(c, dropped, "dropped", nil)
	case left > 0:
		printWarning(c, "%s still queued: a job keeps its message until its undos have run "+listUndoing+
			", and a handler that was running can fail again", formatPlural(left, "matching message"))
		return t.printOutcome(c, dropped, "dropped", nil)
	case dropped < counted:
		printWarning(c, "not all counted messages were deleted: some have started, or run the undos of a job "+listUndoing)
	}
	return t.printOutcome(c, dropped, "deleted", nil)
}

// resolveRefs removes repeated arguments and checks the rest, so that a mistyped one fails the command before it changes
// anything.
func resolveRefs(ctx context.Context, n *cluster.Node, args []string) ([]string, error) {
	refs := slices.Compact(slices.Sorted(slices.Values(args)))
	for _, ref := range refs {
		if _, err := n.Queued().Get(ctx, ref); err != nil {
			return nil, fmt.Errorf("%w; catga queue ls lists the current refs", err)
		}
	}
	return refs, nil
}

// forEachRef applies an action to every message, even after a failure, and returns how often it succeeded.
func forEachRef(ctx context.Context, refs []string, do func(context.Context, string) error) (done int, err error) {
	for _, ref := range refs {
		if ctx.Err() != nil {
			return done, context.Cause(ctx)
		}
		if failed := do(ctx, ref); failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		done++
	}
	return done, err
}

func confirmDrop(c *cobra.Command, n *cluster.Node, count int) error {
	return confirm(c, fmt.Sprintf("Delete %s of cluster %s at %s permanently?",
		formatPlural(count, "queued message"), n.Cluster(), n.Conn().ConnectedAddr()))
}

// printOutcome reports how many messages a command has changed, and passes its error on.
func (t *target) printOutcome(c *cobra.Command, done int, verb string, err error) error {
	if t.json {
		return errors.Join(newPrinter(c.OutOrStdout()).printJSON(map[string]int{"done": done}), err)
	}
	return errors.Join(t.printSuccess(c, "%s %s.", formatPlural(done, "message"), verb), err)
}
