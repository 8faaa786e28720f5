package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/natsio/flight"
)

// keysPerCount is the size of the pages in which "state rm --prefix" finds its keys.
const keysPerCount = 5000

func newStateRm(t *target) *cobra.Command {
	var edit keyEdit
	prefix := ""
	c := &cobra.Command{
		Use: "rm STORE KEY|--prefix TEXT", Short: "Delete the value of a key, or of all keys with a prefix",
		Long: `Deletes the value of a key, as Store.Delete does. Watchers see the deletion, and a message that state.By has applied
is not applied again. A key without a value exits with 2. "catga state get -o json" prints the revision for --if-revision.

With --prefix, it counts the keys, asks, and deletes them in transactions of up to 500. You can interrupt and repeat it.
Keys that are created after the count remain, so stop their writers first.`,
		Example: `  catga state rm accounts ann
  catga state rm accounts ann --if-revision 17 --yes
  catga state rm orders --prefix order.acme.`,
		Args: func(c *cobra.Command, args []string) error {
			if !c.Flags().Changed("prefix") {
				return storeAndKeyArgs(2)(c, args)
			}
			if len(args) > 1 {
				return errors.New("pass either KEY or --prefix")
			}
			return cmp.Or(cobra.ExactArgs(1)(c, args), noEmptyArgs(c, args), rejectEmptyFlags(c.Flags(), "prefix"))
		},
		ValidArgsFunction: t.completeArgs(false, storeCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			if prefix != "" {
				return t.withStore(c.Context(), args[0], false, func(s openedStore) error { return t.removePrefix(c, s, prefix, edit.yes) })
			}

			if err := edit.run(t, c, args[0], args[1]); err != nil {
				return err
			}
			return t.printSuccess(c, "Deleted.")
		},
	}
	edit.addFlags(c)
	c.Flags().StringVar(&prefix, "prefix", "", "delete all keys that start with this `text`")
	c.MarkFlagsMutuallyExclusive("prefix", "if-revision")
	return c
}

func (t *target) removePrefix(c *cobra.Command, s openedStore, prefix string, yes bool) error {
	show := newProgressLine(c, t.json)
	keys, err := findKeys(c.Context(), s, prefix, show)
	if err != nil {
		return fmt.Errorf("nothing was deleted: read state store %s: %w", s.name, err)
	}

	total := formatPlural(len(keys), "key")
	if len(keys) > 0 && !yes {
		question := fmt.Sprintf("Delete %s, from %.200q to %.200q, in %s permanently?", total, keys[0].key, keys[len(keys)-1].key, s)
		if err := confirm(c, question); err != nil {
			return err
		}
	}

	var deleted atomic.Int64
	describe := func() string { return cmp.Or(formatCount(int(deleted.Load())), "0") + " of " + total }
	stop := showProgress(show, func() string { return "Deleting: " + describe() })
	batches := splitIntoBatches(keys)
	err = flight.ForEach(parallelBatches, len(batches), func(i int) error {
		return editInParts(batches[i], func(part []record) error {
			n, err := deleteKeys(c.Context(), s, part)
			deleted.Add(int64(n))
			return err
		})
	})
	stop()

	switch {
	case err != nil && c.Context().Err() != nil:
		return fmt.Errorf("the command was interrupted after %s: repeat it to delete the rest", describe())
	case err != nil:
		return fmt.Errorf("the command stopped after %s, and can be repeated to delete the rest: %w", describe(), err)
	case t.json:
		return newPrinter(c.OutOrStdout()).printJSON(map[string]int64{"deleted": deleted.Load()})
	case len(keys) == 0:
		return t.printSuccess(c, "No key starts with %.200q.", prefix)
	}
	return t.printSuccess(c, "Deleted %s.", formatPlural(int(deleted.Load()), "key"))
}

// findKeys returns the sorted keys with a prefix, as records without a value.
func findKeys(ctx context.Context, s openedStore, prefix string, show func(text string)) (keys []record, err error) {
	defer show("")

	for cursor := ""; ; {
		var page []statestores.Entry
		page, cursor, err = s.Range(ctx, prefix, cursor, keysPerCount)
		for _, e := range page {
			keys = append(keys, record{key: e.Key})
		}
		if err != nil || cursor == "" {
			return keys, err
		}
		show("Counting: " + formatPlural(len(keys), "key"))
	}
}

// deleteKeys deletes keys in one transaction, and returns how many had a value.
func deleteKeys(ctx context.Context, s openedStore, keys []record) (deleted int, err error) {
	err = s.Edit(ctx, listKeys(keys), func(old []statestores.Entry, _ time.Time) ([]*statestores.Change, error) {
		deleted = 0
		changes := make([]*statestores.Change, len(old))
		for i, e := range old {
			if e.Revision != 0 {
				changes[i] = &statestores.Change{}
				deleted++
			}
		}
		return changes, nil
	})
	if err != nil {
		return 0, err
	}
	return deleted, nil
}
