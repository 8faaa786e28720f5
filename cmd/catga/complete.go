package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

const completionTimeout = 2 * time.Second // any longer and the shell seems to hang

// completeArgs returns a completion function that offers the results of find for the first argument, or for all.
func (t *target) completeArgs(all bool, find func(context.Context, *cluster.Node) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, _ string) (words []cobra.Completion, _ cobra.ShellCompDirective) {
		if len(args) > 0 && !all {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
		defer cancel()
		_ = t.withObserver(ctx, func(n *cluster.Node) error { // offer nothing if the cluster is unreachable
			words = find(ctx, n)
			return nil
		})
		return words, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeFlag registers the completions for a flag.
func (t *target) completeFlag(c *cobra.Command, name string, find func(context.Context, *cluster.Node) []string) {
	complete := t.completeArgs(true, find)
	if err := c.RegisterFlagCompletionFunc(name, complete); err != nil {
		panic(err) // the flag is not defined
	}
}

// kindCompletions returns the kinds that the members handle, without the internal lookups of outboxes.
func kindCompletions(_ context.Context, n *cluster.Node) (names []string) {
	for _, m := range n.Members() {
		names = append(names, m.Kinds...)
	}
	names = slices.DeleteFunc(names, func(kind string) bool { return strings.HasPrefix(kind, wire.OutboxKindPrefix) })
	slices.Sort(names)
	return slices.Compact(names)
}

func nodeCompletions(_ context.Context, n *cluster.Node) (ids []string) {
	for _, m := range n.Members() {
		ids = append(ids, m.ID)
	}
	return ids
}

// groupCompletions returns the IDs of the dead-letter groups, each with a description.
func groupCompletions(ctx context.Context, n *cluster.Node) (words []string) {
	all, _ := n.DeadLetters().Groups(ctx, cluster.DeadFilter{})
	for _, g := range all {
		words = append(words, fmt.Sprintf("%s\t%d of %s: %s",
			g.ID[:shortID], g.Count, g.Kind, strings.TrimSpace(sanitize(g.Reason))))
	}
	return words
}
