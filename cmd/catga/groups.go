package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/setting"
)

func newGroups(t *target) *cobra.Command {
	c := withDefaultSubcommand(newGroupsLs(t), "groups", "List, rewind and skip consumer groups")
	c.Example = `  catga groups
  catga groups rewind analytics --to beginning
  catga groups skip mail order.paid --to 2h`
	c.AddCommand(
		newGroupMove(t, groupMove{
			verb: "rewind", limit: "beginning", do: (*cluster.Node).RewindGroup,
			short:    "Make a consumer group handle retained events again",
			question: "Handle the events of group %s (%s) again from %s, in cluster %s?",
		}),
		newGroupMove(t, groupMove{
			verb: "skip", limit: "end", do: (*cluster.Node).SkipGroup,
			short:    "Make a consumer group drop its unhandled events",
			question: "Drop the unhandled events of group %s (%s) up to %s, in cluster %s?",
		}))
	return c
}

// subscriptionDocument is the JSON form of a subscription.
type subscriptionDocument struct {
	Group         string    `json:"group"`
	Pattern       string    `json:"pattern"`
	Stream        string    `json:"stream,omitempty"`
	Kind          string    `json:"kind"`
	Nodes         int       `json:"nodes"`
	Paused        int       `json:"paused"`
	Lag           int       `json:"lag"`
	Oldest        time.Time `json:"oldest,omitzero"`
	Expires       time.Time `json:"expires,omitzero"`
	RetentionUsed float64   `json:"retention_used"`
	AtRisk        bool      `json:"at_risk"`
	Lost          int       `json:"lost"`
	LostAt        time.Time `json:"lost_at,omitzero"`
	Error         string    `json:"error,omitempty"`
}

func newGroupsLs(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the subscriptions of all consumer groups with their lag", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				o, err := n.Overview(c.Context())
				if err != nil {
					return &exitError{exitOffline, err}
				}
				all := []subscriptionDocument{}
				for _, s := range o.Subscriptions {
					d := subscriptionDocument{
						Group: s.Group, Pattern: s.Pattern, Stream: s.Stream, Kind: s.Kind, Nodes: s.Nodes, Paused: s.Paused,
						Lag: s.Lag, Oldest: s.Oldest.UTC(), Expires: s.Expires.UTC(), RetentionUsed: s.RetentionUsed,
						AtRisk: s.AtRisk(), Lost: s.Lost, LostAt: s.LostAt.UTC(),
					}
					if s.Err != nil {
						d.Error = s.Err.Error()
					}
					if slices.ContainsFunc(o.PausedKinds, func(p cluster.PausedKind) bool { return p.Kind == s.Kind }) {
						d.Paused = d.Nodes
					}
					all = append(all, d)
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(all)
				}
				p.printSubscriptions(all, t.now())
				return nil
			})
		},
	}
}

func (p printer) printSubscriptions(all []subscriptionDocument, now time.Time) {
	if len(all) == 0 {
		p.printLine("%s", "No consumer groups.")
		return
	}
	var rows [][]string
	for _, s := range all {
		var notes []string
		if s.Nodes == 0 {
			notes = append(notes, p.warn("down"))
		} else if s.Paused > 0 {
			notes = append(notes, p.warn("paused"))
		}
		if s.AtRisk {
			notes = append(notes, p.bad(fmt.Sprintf("%.0f %% of the retention used", 100*s.RetentionUsed)))
		}
		if s.Lost > 0 {
			notes = append(notes, p.bad("lost up to "+formatPlural(s.Lost, "event")+", last "+formatRelative(s.LostAt, now)))
		}
		if s.Error != "" {
			notes = append(notes, p.bad(sanitize(s.Error)))
		}
		oldest := ""
		if s.Lag > 0 {
			oldest = formatAge(s.Oldest, now)
		}
		rows = append(rows, []string{
			sanitize(s.Group), sanitize(strings.TrimSpace(s.Stream + " " + s.Pattern)), sanitize(s.Kind), formatCount(s.Nodes),
			formatCount(s.Lag), oldest, strings.Join(notes, "; "),
		})
	}
	p.printTable([]string{"<GROUP", "<SUBSCRIPTION", "<KIND", "NODES", "LAG", "OLDEST", "<"}, rows)
}

// groupMove describes the command "rewind" or "skip".
type groupMove struct {
	verb, short, question string
	limit                 string // the value of --to that stands for the zero time
	do                    func(n *cluster.Node, ctx context.Context, group string, to time.Time, subscriptions ...string) error
}

func newGroupMove(t *target, m groupMove) *cobra.Command {
	to, yes := "", false
	c := &cobra.Command{
		Use: m.verb + " GROUP [SUBSCRIPTION...] --to " + m.limit + "|DURATION|TIME", Short: m.short,
		Long: m.short + `. The group need not be running. --to is "` + m.limit + `", a duration before now such as 2h, or a
time with its zone such as 2026-03-01T09:00:00Z. By default, all subscriptions of the group move.`,
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), noEmptyArgs), ValidArgsFunction: t.completeArgs(false, consumerGroupCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			locate, err := parsePosition(to, m.limit)
			if err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				at, position, which := locate(t.now()), "the "+m.limit, "all subscriptions"
				if at.After(t.now()) {
					return errors.New("--to is in the future")
				}
				if !at.IsZero() {
					position = at.Format(time.RFC3339)
				}
				if len(args) > 1 {
					which = sanitize(strings.Join(args[1:], ", "))
				}
				if !yes {
					if err := confirm(c, fmt.Sprintf(m.question, sanitize(args[0]), which, position, n.Cluster())); err != nil {
						return err
					}
				}
				if err := m.do(n, c.Context(), args[0], at, args[1:]...); err != nil {
					return err
				}
				return t.printSuccess(c, "Moved group %s to %s.", sanitize(args[0]), position)
			})
		},
	}
	c.Flags().StringVar(&to, "to", "", "the new position (required)")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// parsePosition returns a function that yields the time that --to names, or the zero time for the word limit.
func parsePosition(to, limit string) (locate func(now time.Time) time.Time, err error) {
	if to = setting.Clean(to); to == limit {
		return func(time.Time) time.Time { return time.Time{} }, nil
	}
	var ago durationValue
	if ago.Set(to) == nil && ago > 0 {
		return func(now time.Time) time.Time { return now.Add(-time.Duration(ago)) }, nil
	}
	at, err := time.Parse(time.RFC3339, to)
	if err != nil || at.IsZero() {
		return nil, fmt.Errorf(`--to must be %q, a positive duration such as 2h, or a time with its zone such as 2026-03-01T09:00:00Z`, limit)
	}
	return func(time.Time) time.Time { return at }, nil
}

func consumerGroupCompletions(ctx context.Context, n *cluster.Node) (names []string) {
	o, _ := n.Overview(ctx)
	for _, s := range o.Subscriptions {
		names = append(names, s.Group)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
