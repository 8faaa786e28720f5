package main

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/link/presencelink"
	"github.com/catga/catga-go/internal/nodelocal"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/presence"
)

// presenceDocument is the JSON form of an entry of a directory.
type presenceDocument struct {
	Key     string `json:"key"`
	Value   any    `json:"value"`
	Node    string `json:"node"`
	ID      string `json:"id"`
	Unready bool   `json:"unready"`
}

func newPresence(t *target) *cobra.Command {
	c := &cobra.Command{
		Use:               "presence NAME [PREFIX]",
		Short:             "List the entries of a presence directory",
		Example:           "  catga presence users\n  catga presence rooms lobby. --json",
		Args:              cobra.RangeArgs(1, 2),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, args []string) error {
			if err := wire.CheckKind(args[0]); err != nil {
				return fmt.Errorf("the name of a directory has the syntax of a kind: %w", err)
			}

			prefix := ""
			if len(args) == 2 {
				prefix = args[1]
			}
			return t.listPresence(c, args[0], prefix)
		},
	}
	c.Flags().BoolVar(&t.json, "json", false, "the same as --output json")
	return c
}

func (t *target) listPresence(c *cobra.Command, name, prefix string) error {
	var d *presence.Directory[json.RawMessage]
	t.prepareNode = func(n *cluster.Node) { d = presence.New[json.RawMessage](n, name) }

	return t.withObserver(c.Context(), func(n *cluster.Node) error {
		ctx, cancel := t.withTimeout(c.Context())
		defer cancel()
		if err := d.Wait(ctx); err != nil {
			return err
		}

		versions := nodelocal.Internals(n).(presencelink.Node).Directories()[name].Versions()
		delete(versions, n.ID())
		for node, v := range versions {
			if !v.IsComplete {
				fmt.Fprintf(c.ErrOrStderr(), "catga: some entries of %s may be missing, because it has not sent them\n", sanitize(node))
			}
		}

		ifEmpty := "No entries."
		if len(versions) == 0 {
			ifEmpty = "No member has this directory."
		}
		return t.printPresence(c, d.List(prefix), ifEmpty)
	})
}

func (t *target) printPresence(c *cobra.Command, entries []presence.Entry[json.RawMessage], ifEmpty string) error {
	all := []presenceDocument{}
	var rows [][]string
	for _, e := range entries {
		node := sanitize(e.Node)
		if e.Unready {
			node += " (unready)"
		}
		all = append(all, presenceDocument{e.Key, toReplyDocument(e.Value), e.Node, e.ID, e.Unready})
		rows = append(rows, []string{sanitize(e.Key), node, shortenCell(sanitize(string(e.Value)))})
	}
	return t.printList(c, all, ifEmpty, []string{"<KEY", "<NODE", "<VALUE"}, rows)
}
