package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
)

func newRetire(t *target) *cobra.Command {
	var mail string
	var yes bool
	outcomes := map[cluster.MailPolicy]string{
		cluster.MailReroute:    "go to the other nodes that handle their kinds",
		cluster.MailDeadLetter: "become dead letters",
	}
	c := &cobra.Command{
		Use: "retire NODE --mail POLICY", Short: "Retire a node that will not return, and move its mailbox",
		Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs),
		Long: `Declares that a node which has crashed or left will not return. Sends to it fail from then on, and status stops
reporting it. The running nodes move the messages in its mailbox, and later its retries and delayed messages.

No message is deleted. A node that is running cannot be retired, and a retired one can join again.`,
		Example: `  catga queue --node billing-2               # show its mailbox
  catga retire billing-2 --mail reroute      # let other nodes handle the messages
  catga retire billing-2 --mail dead-letter  # decide later, with catga dead`,
		ValidArgsFunction: t.completeArgs(false, offlineNodeCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			policy := cluster.MailPolicy(mail)
			if outcomes[policy] == "" {
				return errors.New("choose what happens to the node's mailbox: --mail reroute or --mail dead-letter")
			}
			if !yes {
				if err := confirm(c, "Retire "+args[0]+"?"); err != nil {
					return err
				}
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				if err := n.Retire(c.Context(), args[0], policy); err != nil {
					return err
				}
				return t.printSuccess(c, "%s is retired. Its messages will %s.", args[0], outcomes[policy])
			})
		},
	}
	c.Flags().StringVar(&mail, "mail", "", "what happens to its mailbox: reroute or dead-letter")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

func offlineNodeCompletions(_ context.Context, n *cluster.Node) (ids []string) {
	for _, m := range n.View().Offline {
		if !m.Retired {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
