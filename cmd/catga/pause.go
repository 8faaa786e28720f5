package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

// newPause returns the command "pause" or "resume".
func newPause(t *target, verb string) *cobra.Command {
	var on []string
	persistent := false
	short, done := "Pause the handlers of a kind", "paused"
	long := `Running handlers finish, and the nodes start no further messages of the kind. New messages wait in NATS.
By default, the pause applies to the current nodes and ends when they restart. With --persistent, it is stored in NATS, and
also applies to restarted and new nodes until "catga resume KIND --persistent".`
	perNode, wholeCluster := (*cluster.Node).PauseOn, (*cluster.Node).PauseKind
	if verb == "resume" {
		short, done = "Resume the handlers of a paused kind", "resumed"
		long = "The nodes drain the backlog, oldest message first. A pause that was set with --persistent ends only with --persistent."
		perNode, wholeCluster = (*cluster.Node).ResumeOn, (*cluster.Node).ResumeKind
	}
	c := &cobra.Command{
		Use: verb + " KIND", Short: short, Long: long, Args: cobra.ExactArgs(1),
		Example: "  catga " + verb + " invoice.render --persistent\n" +
			"  catga " + verb + " invoice.render --node billing-1,billing-2",
		ValidArgsFunction: t.completeArgs(false, kindCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			if err := rejectEmptyFlags(c.Flags(), "node"); err != nil {
				return err
			}
			kind := args[0]
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				if persistent {
					if err := wholeCluster(n, c.Context(), kind); err != nil {
						return err
					}
					if verb == "resume" && warnOfPersistentPause(c, n, kind) {
						return nil
					}
					if !isPausable(c, n, kind) {
						printWarning(c, "no running node handles %s; check its spelling with catga work --idle", kind)
					}
					return t.printSuccess(c, "%s is %s in the whole cluster.", kind, done)
				}
				if err := perNode(n, c.Context(), kind, on...); err != nil {
					if errors.Is(err, cluster.ErrNoHandler) && !isKnownKind(c, n, kind) && isPausable(c, n, kind) {
						return fmt.Errorf("%w; for the subscriptions to this event, use --persistent", err)
					}
					return err
				}
				if verb == "resume" && warnOfPersistentPause(c, n, kind) {
					return nil
				}
				where := "all nodes that handle it"
				if len(on) > 0 {
					where = strings.Join(on, ", ")
				}
				return t.printSuccess(c, "%s is %s on %s.", kind, done, where)
			})
		},
	}
	c.Flags().StringSliceVar(&on, "node", nil, "apply only to these nodes (default all)")
	c.Flags().BoolVar(&persistent, "persistent", false, "apply to the whole cluster, including restarted and new nodes")
	c.MarkFlagsMutuallyExclusive("node", "persistent")
	t.completeFlag(c, "node", nodeCompletions)
	return c
}

// isPausable reports whether a member handles a kind or subscribes to it.
func isPausable(c *cobra.Command, n *cluster.Node, kind string) bool {
	return slices.ContainsFunc(kindCompletions(c.Context(), n), func(own string) bool { return wire.PauseCovers(kind, own) })
}

func isKnownKind(c *cobra.Command, n *cluster.Node, kind string) bool {
	return slices.Contains(kindCompletions(c.Context(), n), kind)
}

// warnOfPersistentPause prints a warning and returns true if a persistent pause covers a kind. It ignores errors such as a
// missing permission.
func warnOfPersistentPause(c *cobra.Command, n *cluster.Node, kind string) bool {
	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()
	pauses, _ := n.PausedKinds(ctx)
	i := slices.IndexFunc(pauses, func(p cluster.PausedKind) bool { return wire.PauseCovers(p.Kind, kind) })
	if i >= 0 {
		printWarning(c, "%s still has a persistent pause; end it with: catga resume %s --persistent", kind, pauses[i].Kind)
	}
	return i >= 0
}
