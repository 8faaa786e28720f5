package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

func newStreamsUpgrade(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "upgrade", Short: "Enable the JetStream features that streams and state stores lack", Args: cobra.NoArgs,
		Long: `Enable the JetStream features that streams and state stores lack.

The stream of events then refuses what does not fit, instead of evicting. Run
this when all nodes have been updated, and have the permissions that
"catga permissions" prints.`,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error { return t.upgradeStreams(c, n) })
		},
	}
}

func (t *target) upgradeStreams(c *cobra.Command, n *cluster.Node) error {
	events := wire.Cluster(n.Config().Cluster).Stream(wire.Events)
	changed, err := n.Streams().Upgrade(c.Context())
	if err == nil {
		err = checkEventsRefuse(c.Context(), n, events)
	}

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

// checkEventsRefuse returns an error if the upgrade had to skip the stream of events.
func checkEventsRefuse(ctx context.Context, n *cluster.Node, stream string) error {
	js, err := jetstream.New(n.Conn())
	if err != nil {
		return err
	}

	info, err := read.CurrentInfo(ctx, js, stream)
	if err != nil || info.Config.Discard == jetstream.DiscardNew {
		return outcome.Ignore(err, jetstream.ErrStreamNotFound)
	}
	return fmt.Errorf("the stream of events still evicts: %w: this NATS user may not publish to %s, which the nodes need too: "+
		"regenerate the permissions with `catga permissions`, and repeat this command", cluster.ErrDenied, access.Purge(stream))
}
