package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
)

const (
	// importBatchBytes keeps a transaction well below the default max_payload, given importKeyOverhead bytes of headers per key.
	importBatchBytes, importKeyOverhead = 512 << 10, 400
	parallelBatches, parallelKeys       = 4, 32
)

func newStateImport(t *target) *cobra.Command {
	overwrite, create, yes := false, false, false
	c := &cobra.Command{
		Use: "import STORE FILE|-", Short: "Store the values of an export",
		Long: `Stores the values that "catga state export" has written, from a file or from standard input. It also accepts one JSON
array of such entries. The whole input is checked before anything is written.

A key that has a value keeps it unless you pass --overwrite, and no key is deleted. Values keep their expiry times to
within the latency of the write, and those that have expired are skipped.

An import is not atomic, so services see it in parts. After an interruption, repeat the command to complete it.`,
		Example: `  catga state import accounts accounts.jsonl
  catga state export accounts | catga state import accounts-copy - --create`,
		Args: cobra.MatchAll(cobra.ExactArgs(2), noEmptyArgs), ValidArgsFunction: t.completeStoreAndFile,
		RunE: func(c *cobra.Command, args []string) error {
			records, err := t.readRecords(c, args[1])
			if err != nil {
				return err
			}

			err = t.withStore(c.Context(), args[0], create, func(s openedStore) error {
				if err := checkLimits(records, s.node.Conn().MaxPayload(), t.now()); err != nil {
					return fmt.Errorf("nothing was imported: %w", err)
				}
				if overwrite && !yes {
					question := fmt.Sprintf("Overwrite up to %s in %s?", formatPlural(len(records), "value"), s)
					if err := confirm(c, question); err != nil {
						return err
					}
				}
				return t.importRecords(c, &importer{store: s, overwrite: overwrite}, records)
			})
			if errors.Is(err, statestores.ErrNoStore) {
				return fmt.Errorf("%w: start the service that opens it, or add --create", err)
			}
			return err
		},
	}
	c.Flags().BoolVar(&overwrite, "overwrite", false, "replace the values that differ from the input")
	c.Flags().BoolVar(&create, "create", false, "create the store, with the default size, if it does not exist")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// readRecords parses a file, or standard input if path is "-".
func (t *target) readRecords(c *cobra.Command, path string) (records []record, err error) {
	show := newProgressLine(c, t.json)
	defer show("")

	var data []byte
	if path == "-" {
		path = "standard input"
		data, err = io.ReadAll(c.InOrStdin())
	} else {
		data, err = os.ReadFile(path)
	}
	if err != nil {
		return nil, err
	}

	show("Checking " + formatBytes(int64(len(data))))
	records, err = parseRecords(data)
	if err != nil {
		return nil, fmt.Errorf("nothing was imported: %s: %w", path, err)
	}
	if c.Context().Err() != nil {
		return nil, errors.New("nothing was imported: the command was interrupted")
	}
	if len(records) == 0 {
		printWarning(c, "%s has no values", path)
	}
	return records, nil
}

func checkLimits(records []record, maxPayload int64, now time.Time) error {
	for _, r := range records {
		if int64(len(r.value)) > maxPayload {
			return fmt.Errorf("line %d: the value has %d bytes, and the max_payload of NATS is %d", r.line, len(r.value), maxPayload)
		}
		if r.expires.Sub(now) > maxLifetime {
			return fmt.Errorf(`line %d: "expires" is more than 100 years ahead: omit it for a permanent value`, r.line)
		}
	}
	return nil
}

func (t *target) importRecords(c *cobra.Command, im *importer, records []record) error {
	describe := func() string {
		return fmt.Sprintf("%s of %s", cmp.Or(formatCount(im.readCounts().total()), "0"), formatPlural(len(records), "value"))
	}

	stop := showProgress(newProgressLine(c, t.json), func() string { return "Importing: " + describe() })
	batches := splitIntoBatches(records)
	err := flight.ForEach(parallelBatches, len(batches), func(i int) error {
		return editInParts(batches[i], func(part []record) error { return im.importBatch(c.Context(), part) })
	})
	stop()

	if err != nil && c.Context().Err() != nil {
		return fmt.Errorf("the import was interrupted after %s: repeat the command to complete it", describe())
	}
	if err != nil {
		return fmt.Errorf("the import stopped after %s, and can be repeated to complete it: %w", describe(), err)
	}

	counts := im.readCounts()
	if counts.Kept > 0 {
		printWarning(c, "kept %s that the input would change, such as that of %.200q: to replace them, add --overwrite",
			formatPlural(counts.Kept, "stored value"), counts.keptKey)
	}
	if t.json {
		return newPrinter(c.OutOrStdout()).printJSON(counts)
	}
	return t.printSuccess(c, "Imported %s. Skipped: %d already stored, %d expired, %d different in the store.",
		formatPlural(counts.Imported, "value"), counts.Unchanged, counts.Expired, counts.Kept)
}

// splitIntoBatches groups records into transactions, because a write for each key would cost the server a sync for each.
func splitIntoBatches(records []record) (batches [][]record) {
	start, size := 0, 0
	for i, r := range records {
		recordSize := len(r.key) + len(r.value) + importKeyOverhead
		isFull := i-start == read.MaxLastEach || size+recordSize > importBatchBytes
		if isFull && i > start {
			batches = append(batches, records[start:i])
			start, size = i, 0
		}
		size += recordSize
	}

	if start < len(records) {
		batches = append(batches, records[start:])
	}
	return batches
}

// importCounts is the outcome of an import, and its JSON form.
type importCounts struct {
	Imported  int `json:"imported"`
	Unchanged int `json:"unchanged"`
	Expired   int `json:"expired"`
	Kept      int `json:"kept"` // The store has another value or expiry.

	keptKey string // an example
}

func (c importCounts) total() int { return c.Imported + c.Unchanged + c.Expired + c.Kept }

// importer writes records to a store. It is safe for concurrent use.
type importer struct {
	store     statestores.Editor
	overwrite bool

	mu     sync.Mutex
	counts importCounts
}

func (im *importer) readCounts() importCounts {
	im.mu.Lock()
	defer im.mu.Unlock()
	return im.counts
}

func (im *importer) addCounts(c importCounts) {
	im.mu.Lock()
	defer im.mu.Unlock()

	im.counts.Imported += c.Imported
	im.counts.Unchanged += c.Unchanged
	im.counts.Expired += c.Expired
	im.counts.Kept += c.Kept
	im.counts.keptKey = cmp.Or(im.counts.keptKey, c.keptKey)
}

// editInParts calls edit for a batch, and then for each of its records if the store refuses a transaction, or one of this size.
func editInParts(batch []record, edit func([]record) error) error {
	err := edit(batch)
	refusals := []error{cluster.ErrTooLarge, cluster.ErrDiffers, cluster.ErrDenied, cluster.ErrFull}
	if len(batch) == 1 || !slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
		return err
	}
	return flight.ForEach(parallelKeys, len(batch), func(i int) error { return edit(batch[i : i+1]) })
}

func listKeys(records []record) []string {
	keys := make([]string, len(records))
	for i, r := range records {
		keys[i] = r.key
	}
	return keys
}

// importBatch writes records in one transaction.
func (im *importer) importBatch(ctx context.Context, batch []record) error {
	var counts importCounts
	err := im.store.Edit(ctx, listKeys(batch), func(old []statestores.Entry, now time.Time) (changes []*statestores.Change, _ error) {
		changes, counts = planImport(batch, old, now, im.overwrite)
		return changes, nil
	})

	if err == nil {
		im.addCounts(counts)
	} else if len(batch) == 1 {
		err = fmt.Errorf("line %d: %w", batch[0].line, err)
	}
	return err
}

// planImport decides which records to write, given the current entries of their keys.
func planImport(batch []record, old []statestores.Entry, now time.Time, overwrite bool) ([]*statestores.Change, importCounts) {
	var counts importCounts
	changes := make([]*statestores.Change, len(batch))
	for i, r := range batch {
		exists := old[i].Revision != 0
		isExpired := !r.expires.IsZero() && !r.expires.After(now)
		isSame := isSameValue(old[i].Value, r.value) && old[i].Expires.Equal(r.expires)

		switch {
		case isExpired:
			counts.Expired++
		case exists && isSame:
			counts.Unchanged++
		case exists && !overwrite:
			counts.Kept++
			counts.keptKey = cmp.Or(counts.keptKey, r.key)
		default:
			counts.Imported++
			changes[i] = &statestores.Change{Value: r.value, Expires: r.expires}
		}
	}
	return changes, counts
}

// isSameValue disregards the escapes of an export that has passed through a terminal.
func isSameValue(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	return isJSON(a) && isJSON(b) && bytes.Equal(escapeControls(a), escapeControls(b))
}
