package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/internal/inspect/statestores"
)

func newStateExport(t *target) *cobra.Command {
	prefix := ""
	c := &cobra.Command{
		Use: "export STORE [FILE|-]", Short: "Write a snapshot of a store as JSON lines",
		Long: `Writes the values that a store had at one moment to a new file, or to standard output. Services can keep writing, and
the export never has a part of a transaction. The command holds the store in memory, and sorts it by key:

  {"key":"ann","value":{"Cents":500}}
  {"key":"session.4f2a","value":"ann","expires":"2030-01-31T12:00:00Z"}

Values are copied byte for byte. One that is not a single line of JSON is written as "value_base64", and a key that is
not UTF-8 as "key_base64". A terminal gets invisible characters as \uXXXX, which is the same JSON. Unlike "catga backup",
an export omits the records of state.By and the unsent messages of state.Send.`,
		Example: "  catga state export accounts accounts.jsonl\n  catga state export carts --prefix cart.ann. | gzip > ann.jsonl.gz",
		Args:    cobra.MatchAll(cobra.RangeArgs(1, 2), noEmptyArgs), ValidArgsFunction: t.completeStoreAndFile,
		RunE: func(c *cobra.Command, args []string) error {
			if err := rejectEmptyFlags(c.Flags(), "prefix"); err != nil {
				return err
			}
			path := "-"
			if len(args) == 2 {
				path = args[1]
			}
			if path != "-" && fileExists(path) {
				return fmt.Errorf("%s exists: remove it, or choose another name", path)
			}

			entries, err := t.readSnapshot(c, args[0], prefix, newProgressLine(c, t.json || path == "-"))
			if err != nil {
				return err
			}
			if path == "-" {
				return writeRecords(c.Context(), c.OutOrStdout(), entries)
			}

			if err := writeExportFile(c.Context(), path, entries); err != nil {
				return err
			}
			if t.json {
				return newPrinter(c.OutOrStdout()).printJSON(map[string]int{"exported": len(entries)})
			}
			return t.printSuccess(c, "Exported %s.", formatPlural(len(entries), "value"))
		},
	}
	c.Flags().StringVar(&prefix, "prefix", "", "export only the keys that start with this `text`")
	return c
}

// readSnapshot returns the values of a store at one moment, sorted by key.
func (t *target) readSnapshot(
	c *cobra.Command, store, prefix string, show func(text string),
) (entries []statestores.Entry, err error) {
	err = t.withStore(c.Context(), store, false, func(s openedStore) error {
		defer showProgress(show, func() string { return "Read " + formatBytes(int64(s.node.Conn().Stats().InBytes)) })()

		entries, err = s.Snapshot(c.Context(), prefix)
		if err != nil {
			return fmt.Errorf("read state store %s: %w", store, err)
		}
		return nil
	})

	slices.SortFunc(entries, func(a, b statestores.Entry) int { return strings.Compare(a.Key, b.Key) })
	return entries, err
}

// writeExportFile leaves no file after an error, because an export that lacks its last lines looks complete.
func writeExportFile(ctx context.Context, path string, entries []statestores.Entry) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	if err := cmp.Or(writeRecords(ctx, file, entries), file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func writeRecords(ctx context.Context, w io.Writer, entries []statestores.Entry) error {
	isDisplayed := isTerminal(w)
	out := bufio.NewWriterSize(w, 64<<10)
	var line []byte
	for _, e := range entries {
		if ctx.Err() != nil {
			return errors.New("the export was interrupted, and is incomplete")
		}

		line = appendRecord(line[:0], e)
		if isDisplayed {
			line = escapeControls(line)
		}
		if _, err := out.Write(line); err != nil {
			break // Flush returns the same error.
		}
	}

	if err := out.Flush(); err != nil {
		return fmt.Errorf("cannot write the export: %w", err)
	}
	return nil
}

// showProgress keeps the result of describe on the status line until stop is called.
func showProgress(show func(text string), describe func() string) (stop func()) {
	stopped := make(chan struct{})
	var showing sync.WaitGroup
	showing.Go(func() {
		defer show("")
		for tick := time.Tick(200 * time.Millisecond); ; {
			select {
			case <-tick:
				show(describe())
			case <-stopped:
				return
			}
		}
	})

	return func() {
		close(stopped)
		showing.Wait()
	}
}
