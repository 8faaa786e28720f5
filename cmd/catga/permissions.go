package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
)

func newPermissions(t *target) *cobra.Command {
	var cfg cluster.Config
	var stores []string
	nsc := false
	c := &cobra.Command{
		Use: "permissions CLUSTER [NODE]", Short: "Print the NATS permissions that a node needs",
		Args: cobra.MatchAll(cobra.RangeArgs(1, 2), noEmptyArgs),
		Long: `Prints the permissions of a NATS user in the configuration format of nats-server. Without NODE, they work for
any node. This command does not connect to NATS.

With NODE, the node must connect with nats.CustomInboxPrefix("_INBOX_" + NODE), so that no other node can read its replies.`,
		Example: `  catga permissions shop orders-1 --store accounts
  catga permissions shop orders-1 --nsc | sh         # add a user to the current nsc account`,
		RunE: func(c *cobra.Command, args []string) error {
			cfg.Cluster = args[0]
			if len(args) == 2 {
				cfg.Node = args[1]
			}
			if nsc && cfg.Node == "" {
				return errors.New("--nsc requires the argument NODE, which becomes the user name")
			}
			may, err := cluster.Permissions(cfg, stores...)
			switch {
			case err != nil:
				return err
			case nsc:
				// The permissions go on a scoped signing key. In the user's JWT, they would exceed the server's limit
				// for the CONNECT line.
				_, err = fmt.Fprintf(c.OutOrStdout(),
					`nsc edit signing-key --sk generate --role '%s' --allow-pub '%s' --allow-sub '%s' --allow-pub-response=%d --response-ttl 1m &&
nsc add user --name '%[1]s' --private-key '%[1]s'
`, cfg.Node, strings.Join(may.Publish, ","), strings.Join(may.Subscribe, ","), may.Responses)
			case t.json:
				err = newPrinter(c.OutOrStdout()).printJSON(may)
			default:
				_, err = fmt.Fprintln(c.OutOrStdout(), may)
			}
			return err
		},
	}
	f := c.Flags()
	f.BoolVar(&cfg.NoProvision, "no-provision", false, "omit the permissions to create streams, because they already exist")
	f.StringSliceVar(&stores, "store", nil, "names of the state stores that the node uses")
	f.BoolVar(&nsc, "nsc", false, "print nsc commands that add a user with these permissions")
	return c
}
