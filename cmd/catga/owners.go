package main

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/dashboard"
)

func newOwners(t *target) *cobra.Command {
	key := ""
	c := &cobra.Command{
		Use: "owners", Short: "List leaders, lock holders, key partitions and schedules", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withInspector(c.Context(), func(i *dashboard.Inspector) error {
				p := newPrinter(c.OutOrStdout())
				if key != "" {
					o, err := i.Owner(c.Context(), key)
					if err != nil {
						return err
					}
					if t.json {
						return p.printJSON(o)
					}
					p.printLine("%s dispatches the key %s (partition %d).", o.Node, sanitize(o.Key), o.Slot)
					return nil
				}
				o, err := i.Owners(c.Context())
				if err != nil {
					return err
				}
				if t.json {
					return p.printJSON(o)
				}
				p.printOwners(o)
				return nil
			})
		},
	}
	c.Flags().StringVar(&key, "key", "", "show the partition and the dispatcher of this key")
	return c
}

func (p printer) printOwners(o *dashboard.Owners) {
	if len(o.Leaders)+len(o.Schedules)+len(o.Keys.Owners) == 0 {
		p.printLine("%s", "No leaders, locks, partitions or schedules.")
		return
	}
	if len(o.Leaders) > 0 {
		var rows [][]string
		for _, l := range o.Leaders {
			next := "(lock)"
			if len(l.Candidates) > 0 {
				var others []string
				for _, id := range l.Candidates {
					if id != l.Node {
						others = append(others, id)
					}
				}
				if next = strings.Join(others, ", "); next == "" {
					next = p.warn("none")
				}
			}
			rows = append(rows, []string{sanitize(l.Name), l.Node, formatAge(l.Since, time.Now()), next})
		}
		p.printTable([]string{"<LEADER OR LOCK", "<HOLDER", "FOR", "<STANDBY"}, rows)
	}
	if len(o.Schedules) > 0 {
		var rows [][]string
		for _, s := range o.Schedules {
			zone := s.Zone
			if zone == "" {
				zone = "UTC"
			}
			rows = append(rows, []string{sanitize(s.Name), sanitize(s.Spec + " " + zone), sanitize(s.Kind)})
		}
		p.printTable([]string{"<SCHEDULE", "<WHEN", "<SENDS"}, rows)
	}
	if len(o.Keys.Owners) > 0 {
		var rows [][]string
		for _, k := range o.Keys.Owners {
			rows = append(rows, []string{k.Node, formatCount(k.Slots)})
		}
		p.printTable([]string{"<DISPATCHER", "PARTITIONS"}, rows)
	}
}
