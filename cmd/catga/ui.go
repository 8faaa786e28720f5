package main

import (
	"github.com/spf13/cobra"

	"github.com/catga/catga-go/dashboard"
)

func newUI(t *target) *cobra.Command {
	addr := ""
	c := &cobra.Command{
		Use: "ui", Short: "Serve the dashboard locally and open it in the browser", Args: cobra.NoArgs,
		Long: `Serves the dashboard from this machine, without authentication. Anyone who can reach the address can read
message bodies and state values, manage jobs, queued messages, dead letters and consumer groups, pause kinds, change
streams, and retire nodes.`,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := rejectEmptyFlags(c.Flags(), "addr"); err != nil { // an empty address means all interfaces
				return err
			}
			return t.withInspector(c.Context(), func(i *dashboard.Inspector) error {
				return serveDashboard(c.Context(), c, addr, i, allowAll())
			})
		},
	}
	c.Flags().StringVar(&addr, "addr", "127.0.0.1:0", "listen address of the dashboard")
	return c
}
