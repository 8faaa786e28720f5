package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/dashboard"
)

func newServers(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "servers", Short: "List the NATS servers with their state, replicas and storage", Args: cobra.NoArgs,
		Long: `Lists the NATS servers, and says whether the cluster would survive the failure of one. A server is up, lagging,
stalled (usually because it is full) or down. The figures cover the streams of this cluster.`,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withState(c.Context(), func(s *dashboard.State) error {
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(struct {
						Servers           []dashboard.Server `json:"servers"`
						ToleratedFailures int                `json:"tolerated_failures"`
					}{append([]dashboard.Server{}, s.Servers...), s.ToleratedFailures})
				}
				p.printServerHealth(s)
				return nil
			})
		},
	}
}

func (p printer) printServerHealth(s *dashboard.State) {
	var rows [][]string
	for _, one := range s.Servers {
		state := one.State
		if state != "up" {
			state = p.bad(state)
		}
		rows = append(rows, []string{
			sanitize(one.Name), state, sanitize(one.Version), formatCount(one.Leads),
			fmt.Sprintf("%d of %d", one.Current, one.Replicas), formatBytes(one.Bytes), formatBytes(one.ReservedBytes),
		})
	}
	p.printTable([]string{"<SERVER", "<STATE", "<VERSION", "LEADS", "CURRENT REPLICAS", "STORED", "RESERVED"}, rows)
	if s.ToleratedFailures == 0 {
		p.printLine("%s", p.warn("The cluster would not survive the next server failure."))
		return
	}
	p.printLine("The cluster would survive %s.", formatPlural(s.ToleratedFailures, "server failure"))
}
