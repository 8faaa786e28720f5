package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/inspect/directories"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/presence"
)

// entriesTimeout must outlast the time that Directory.Wait needs to give up on a silent member.
const entriesTimeout = 20 * time.Second

type rawDirectory = presence.Directory[json.RawMessage]

// presenceDocument is the JSON form of an entry of a directory.
type presenceDocument struct {
	Key     string `json:"key"`
	Value   any    `json:"value"`
	Node    string `json:"node"`
	ID      string `json:"id"`
	Unready bool   `json:"unready"`
}

func toPresenceDocument(e presence.Entry[json.RawMessage]) presenceDocument {
	return presenceDocument{e.Key, toReplyDocument(e.Value), e.Node, e.ID, e.Unready}
}

func newPresence(t *target) *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "presence [NAME [PREFIX]]",
		Short: "List the presence directories, or list or follow the entries of one",
		Long: `Without NAME, lists the directories. With NAME, lists the entries whose keys start with PREFIX. A member that does
not respond is named on standard error, and its entries are missing.

--watch prints "joined" for each current entry, then "synced", and then each change until Ctrl-C.

A count that omits a member ends in +. If the command is still waiting for entries after 20 s or --timeout, it prints
those that have arrived and exits with 2.

In JSON, an entry has key, value, node, id and unready. --watch prints one object per line, and adds event and at.`,
		Example: `  catga presence
  catga presence users
  catga presence rooms lobby. --watch --json`,
		Args:              cobra.MaximumNArgs(2),
		ValidArgsFunction: t.completeArgs(false, directoryCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 && watch {
				return errors.New("--watch needs the name of a directory: catga presence lists them")
			}
			if len(args) == 0 {
				return t.listDirectories(c)
			}

			if err := wire.CheckKind(args[0]); err != nil {
				return fmt.Errorf("the name of a directory has the syntax of a kind: %w", err)
			}
			prefix := ""
			if len(args) == 2 {
				prefix = args[1]
			}

			if watch {
				return t.watchPresence(c, args[0], prefix)
			}
			return t.listPresence(c, args[0], prefix)
		},
	}
	c.Flags().BoolVar(&t.json, "json", false, "the same as --output json")
	c.Flags().BoolVar(&watch, "watch", false, "keep printing the changes, one per line")
	return c
}

func directoryCompletions(_ context.Context, n *cluster.Node) []string {
	return slices.Sorted(maps.Keys(core.ListOwners(n.View())))
}

func (t *target) listDirectories(c *cobra.Command) error {
	return t.withObserver(c.Context(), func(n *cluster.Node) error {
		reader := directories.Reader{Conn: n.Conn(), Cluster: wire.Cluster(n.Cluster()), View: n.View(), Timeout: t.timeout}
		all, err := reader.List(c.Context())
		if err := cmp.Or(c.Context().Err(), err); err != nil {
			return err
		}

		var rows [][]string
		for _, d := range all {
			lowerBound := ""
			for _, owner := range d.Nodes {
				if owner.Error != "" {
					printWarning(c, "the count of %s omits the entries of %s: %s", d.Name, owner.Node, owner.Error)
					lowerBound = "+"
				}
			}
			rows = append(rows, []string{sanitize(d.Name), formatCount(len(d.Nodes)), cmp.Or(formatCount(d.Count), "0") + lowerBound})
		}
		return t.printList(c, all, "No member has a presence directory.", []string{"<DIRECTORY", "NODES", "ENTRIES"}, rows)
	})
}

// withDirectory calls do with an observer that has the directory.
func (t *target) withDirectory(ctx context.Context, name string, do func(*cluster.Node, *rawDirectory) error) error {
	var d *rawDirectory
	t.prepareNode = func(n *cluster.Node) { d = presence.New[json.RawMessage](n, name) }
	return t.withObserver(ctx, func(n *cluster.Node) error { return do(n, d) })
}

func (t *target) awaitEntries(ctx context.Context, d *rawDirectory) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(t.timeout, entriesTimeout))
	defer cancel()
	return d.Wait(ctx)
}

// readOwnerVersions returns the state of the observer's copy for each member that has the directory.
func readOwnerVersions(n *cluster.Node, name string) map[string]core.Version {
	versions := core.Of(n).Directories.All()[name].Versions()
	delete(versions, n.ID())
	return versions
}

func warnOfMissingEntries(c *cobra.Command, owners map[string]core.Version) {
	for _, node := range slices.Sorted(maps.Keys(owners)) {
		if !owners[node].IsComplete {
			fmt.Fprintf(c.ErrOrStderr(), "catga: some entries of %s may be missing, because it has not sent them\n", sanitize(node))
		}
	}
}

// listPresence prints the entries that have arrived even after a timeout. It still fails then, because the missing
// entries may belong to a healthy member.
func (t *target) listPresence(c *cobra.Command, name, prefix string) error {
	return t.withDirectory(c.Context(), name, func(n *cluster.Node, d *rawDirectory) error {
		err := t.awaitEntries(c.Context(), d)
		if c.Context().Err() != nil {
			return cmp.Or(err, c.Context().Err())
		}

		owners := readOwnerVersions(n, name)
		warnOfMissingEntries(c, owners)

		entries := d.List(prefix)
		if err != nil && len(entries) == 0 {
			return err
		}

		ifEmpty := "No entries."
		if len(owners) == 0 {
			ifEmpty = "No member has this directory."
		}
		return cmp.Or(t.printPresence(c, entries, ifEmpty), err)
	})
}

func (t *target) printPresence(c *cobra.Command, entries []presence.Entry[json.RawMessage], ifEmpty string) error {
	all := []presenceDocument{}
	var rows [][]string
	for _, e := range entries {
		all = append(all, toPresenceDocument(e))
		rows = append(rows, []string{sanitize(e.Key), formatEntryOwner(e), shortenCell(sanitize(string(e.Value)))})
	}
	return t.printList(c, all, ifEmpty, []string{"<KEY", "<NODE", "<VALUE"}, rows)
}

func formatEntryOwner(e presence.Entry[json.RawMessage]) string {
	if e.Unready {
		return sanitize(e.Node) + " (unready)"
	}
	return sanitize(e.Node)
}
