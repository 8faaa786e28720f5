package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

const (
	shortID = 6  // digits of a group ID that are displayed and accepted
	fullID  = 12 // digits of a whole group ID
)

func newDead(t *target) *cobra.Command {
	c := newDeadLs(t)
	c.Use, c.Short = "dead", "List, show, replay and drop dead letters"
	c.Long = `A message that fails permanently or runs out of retries becomes a dead letter, which you can replay or drop.

"catga dead" lists the dead letters, grouped by kind and error. Inspect one, fix the cause, then replay its group.`
	c.Example = `  catga dead
  catga dead --lane org-17
  catga dead show e7a03d
  catga dead replay e7a03d --per-second 50
  catga dead drop --kind email.send --since 1h`
	c.AddCommand(newDeadLs(t), newDeadShow(t), newSettle(t, "replay"), newSettle(t, "drop"))
	return c
}

func newDeadLs(t *target) *cobra.Command {
	var f filter
	c := &cobra.Command{
		Use: "ls", Short: "List dead letters, grouped by kind and error", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if f.ago < 0 {
				return errSinceNotPositive
			}
			if err := f.checkSearch(c); err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				groups, err := n.DeadLetters().Groups(c.Context(), f.toDeadFilter(t.now()))
				if err != nil {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(toGroupDocuments(groups))
				}
				if len(groups) == 0 {
					p.printLine("%s", "No dead letters.")
					return nil
				}
				var rows [][]string
				for _, g := range groups {
					rows = append(rows, []string{
						g.ID[:shortID], sanitize(g.Kind), formatCount(g.Count),
						formatAge(g.Last, t.now()) + " ago", sanitize(g.Reason),
					})
				}
				p.printTable([]string{"<GROUP", "<KIND", "COUNT", "LATEST", "<ERROR"}, rows)
				p.printLine("%s", p.dim("To replay a group: catga dead replay "+groups[0].ID[:shortID]))
				return nil
			})
		},
	}
	f.addFlags(t, c)
	return c
}

// groupDocument is the JSON form of a group, the same as in the dashboard's API.
type groupDocument struct {
	ID     string    `json:"id"`
	Kind   string    `json:"kind"`
	Reason string    `json:"reason"`
	Count  int       `json:"count"`
	First  time.Time `json:"first"`
	Last   time.Time `json:"last"`
	Nodes  []string  `json:"nodes"`
	From   []string  `json:"from"`
}

func toGroupDocuments(groups []cluster.DeadGroup) []groupDocument {
	all := make([]groupDocument, len(groups))
	for i, g := range groups {
		all[i] = groupDocument{g.ID, g.Kind, g.Reason, g.Count, g.First.UTC(), g.Last.UTC(), g.Nodes, g.From}
	}
	return all
}

var errSinceNotPositive = errors.New("--since must be a positive duration: use 1h for the last hour")

// filter holds the flags that select dead letters.
type filter struct {
	kind, key, lane string
	headers         []string // A second one is an error, because ignoring it would select too much.
	ago             time.Duration
}

func (f *filter) addFlags(t *target, c *cobra.Command) {
	c.Flags().StringVar(&f.kind, "kind", "", "select only dead letters of this kind")
	t.completeFlag(c, "kind", kindCompletions)
	c.Flags().StringVar(&f.key, "key", "", "select only dead letters with this ordering key")
	c.Flags().StringVar(&f.lane, "lane", "", "select only dead letters from this lane")
	c.Flags().StringArrayVar(&f.headers, "header", nil, "select only dead letters with the header `NAME[=VALUE]`")
	c.Flags().Var((*durationValue)(&f.ago), "since", "select only dead letters newer than this, such as 1h or 7d")
}

func (f *filter) isEmpty() bool {
	return f.kind+f.key+f.lane == "" && len(f.headers) == 0 && f.ago == 0
}

// checkSearch validates the flags that search by key, lane and header.
func (f *filter) checkSearch(c *cobra.Command) error {
	if len(f.headers) > 1 {
		return errors.New("--header is repeated: dead letters can be selected by one header only")
	}
	if h := cmp.Or(f.headers...); strings.HasPrefix(h, "=") || strings.Index(h, "=") == len(h)-1 && h != "" {
		return errors.New("--header is incomplete: use NAME=VALUE, or NAME for any value")
	}
	return cmp.Or(rejectEmptyFlags(c.Flags(), "key", "lane", "header"), rejectInvalidUTF8(c.Flags(), "key", "lane", "header"))
}

func (f *filter) toDeadFilter(now time.Time) cluster.DeadFilter {
	d := cluster.DeadFilter{Kind: f.kind, Key: f.key, Lane: f.lane}
	d.Header, d.HeaderValue, _ = strings.Cut(cmp.Or(f.headers...), "=")
	if f.ago > 0 {
		d.Since = now.Add(-f.ago)
	}
	return d
}

func newDeadShow(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "show GROUP|NUMBER", Short: "Show a dead letter's error, headers, body and stack trace",
		Args: cobra.ExactArgs(1),
		Long: "Shows the newest dead letter of a group, or the dead letter with the given sequence number.\n" +
			"In JSON, a body that is not UTF-8 is in body_base64.",
		Example:           "  catga dead show e7a03d\n  catga dead show 1772618400001214",
		ValidArgsFunction: t.completeArgs(false, groupCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				l, err := findLetter(c.Context(), n.DeadLetters(), args[0])
				if err != nil {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(toLetterDocument(l))
				}
				p.printLine("%d  %s  %s", l.Seq, sanitize(l.Kind), sanitize(l.ID))
				p.printLine("  %s", p.bad(sanitize(l.Reason)))
				p.printLine("  from %s, failed on %s after %s, %s ago", sanitize(l.From), sanitize(l.Node),
					formatPlural(l.Attempts, "attempt"), formatAge(l.Died, t.now()))
				if to := describeTarget(l.Key, l.Lane, ""); to != "" {
					p.printLine("  %s", to)
				}
				for _, name := range slices.Sorted(maps.Keys(l.Header)) {
					if wire.IsProtocolHeader(name) { // already summarized above
						continue
					}
					p.printLine("  %s: %s", sanitize(name), sanitize(strings.Join(l.Header[name], ", ")))
				}
				p.printText("\n"+string(l.Message.Data), p.plain)
				if l.Stack != "" {
					p.printText("\n"+l.Stack, p.dim)
				}
				p.printLine("\n%s", p.dim(fmt.Sprintf("To replay it: catga dead replay %d", l.Seq)))
				return nil
			})
		},
	}
}

// findLetter returns the dead letter that arg refers to, or the newest one if it refers to a group.
func findLetter(ctx context.Context, letters cluster.DeadLetters, arg string) (cluster.DeadLetter, error) {
	refs, err := resolveArgs(ctx, letters, []string{arg})
	if err != nil {
		return cluster.DeadLetter{}, err
	}
	newest := refs[0].letter
	if g := refs[0].group; g.ID != "" {
		for newest, err = range letters.Find(ctx, cluster.DeadFilter{Group: g.ID, Since: g.Last}) {
			if err != nil {
				return newest, err
			}
		}
	}
	if newest.Seq == 0 {
		return newest, fmt.Errorf("the dead letters of group %s have just been replayed or dropped", arg)
	}
	return newest, nil
}

// toLetterDocument returns the JSON form of a dead letter. A JSON string cannot hold bytes that are not valid UTF-8, so
// such a body is also included in base64.
func toLetterDocument(l cluster.DeadLetter) map[string]any {
	document := map[string]any{
		"seq": l.Seq, "kind": l.Kind, "id": l.ID, "key": l.Key, "lane": l.Lane, "from": l.From, "node": l.Node,
		"reason": l.Reason, "stack": l.Stack, "attempts": l.Attempts, "sent": l.Sent.UTC(), "died": l.Died.UTC(),
		"header": l.Header, "body": string(l.Message.Data),
	}
	if !utf8.Valid(l.Message.Data) {
		document["body_base64"] = l.Message.Data
	}
	return document
}
