package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

func newStreamsUpgrade(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "upgrade", Short: "Enable the JetStream features that streams and state stores lack", Args: cobra.NoArgs,
		Long: `Enable the JetStream features that streams and state stores lack.

The stream of events then refuses what does not fit, instead of evicting. For
that, all running nodes must be updated, and must have the permissions that
"catga permissions" prints.`,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error { return t.upgradeStreams(c, n) })
		},
	}
}

func (t *target) upgradeStreams(c *cobra.Command, n *cluster.Node) error {
	events := wire.Cluster(n.Config().Cluster).Stream(wire.Events)
	changed, err := n.Streams().Upgrade(c.Context())
	if slices.Contains(changed, wire.Events.ShortName()) {
		defer c.PrintErrf("Before a rollback to f2933be1, run: nats stream edit %s --discard=old --force\n", events)
	}
	switch {
	case t.json:
		return errors.Join(newPrinter(c.OutOrStdout()).printJSON(append([]string{}, changed...)), err)
	case len(changed) > 0:
		return errors.Join(t.printSuccess(c, "Upgraded %s.", strings.Join(changed, ", ")), err)
	case err != nil:
		return err
	}
	return t.printSuccess(c, "All streams are up to date, except any state stores that this NATS user may not change.")
}
