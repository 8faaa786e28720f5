package state

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
)

// window reads the values of one page, given the names that an index had at one moment.
//
// A message up to the revision of the scanner has been the last of its key ever since, so it belongs to that moment, however
// late it is read. If a key has a newer message, the scanner reads the changes, which moves the whole window to a later moment.
// No rate of writes can therefore make a call start over.
type window struct {
	query   Query
	index   indexSnapshot
	scanner scanner

	rest   Query // It selects the names that have not been read yet.
	isLast bool  // There are none.
	passed int   // how many have been read

	values map[string]read.Message // by key; those that the scanner has supplied may lie beyond the names that were read
}

func newWindow(q Query, index indexSnapshot) *window {
	return &window{query: q, index: index, scanner: index.scanner, rest: q, values: map[string]read.Message{}}
}

// readPage returns errRescan if NATS has lost writes that the index relies on.
func (w *window) readPage(ctx context.Context) ([]read.Message, error) {
	for {
		isRepeated := false
		found, err := w.scanner.readWithExpiry(ctx, func() ([]read.Message, error) {
			if isRepeated { // Expired values have been deleted.
				if err := w.advance(ctx, 0); err != nil {
					return nil, err
				}
			}
			isRepeated = true
			return w.fill(ctx)
		})
		if err != nil {
			return nil, err
		}

		var page []read.Message
		for _, m := range found {
			if m.IsAbsent() { // The value has expired, and this reader cannot delete it.
				delete(w.values, w.scanner.keyOf(m.Subject))
			} else {
				page = append(page, m)
			}
		}
		if len(page) >= w.query.Limit || w.isLast {
			return page[:min(len(page), w.query.Limit)], nil
		}
	}
}

// fill reads further names until the window has a page of values, and returns them in order. There may be a few more.
func (w *window) fill(ctx context.Context) ([]read.Message, error) {
	for {
		keys := slices.Collect(maps.Keys(w.values))
		if !w.isLast {
			keys = slices.DeleteFunc(keys, w.rest.matches)
		}

		if len(keys) >= w.query.Limit || w.isLast {
			slices.SortFunc(keys, w.query.compare)
			found := make([]read.Message, len(keys))
			for i, key := range keys {
				found[i] = w.values[key]
			}
			return found, nil
		}

		// Where most names belong to deleted keys, each round reads more than the page lacks.
		deleted := w.passed - len(keys)
		extra := min(max(deleted-len(keys), 0), maxKeys)
		if err := w.extend(ctx, w.query.Limit-len(keys)+extra); err != nil {
			return nil, err
		}
	}
}

// extend reads the messages of the next n names.
func (w *window) extend(ctx context.Context, n int) error {
	names := w.index.names.take(w.rest, n)
	w.isLast = len(names) < n
	w.passed += len(names)

	var newest uint64
	for chunk := range slices.Chunk(names, maxKeys) {
		found, err := w.fetch(ctx, chunk)
		if err != nil {
			return err
		}

		for i, m := range found {
			name := chunk[i]
			switch {
			case m.Seq > w.scanner.revision:
				newest = max(newest, m.Seq)
			case m.Seq != 0 && m.Seq < name.revision:
				return errRescan
			case !m.IsAbsent():
				w.values[name.key] = m
			case m.Seq <= w.index.scanner.revision: // A later tombstone must stay visible to the readers of earlier moments.
				w.index.origin.forget(name)
			}
			w.rest.After = name.key
		}
	}

	if newest == 0 {
		return nil
	}
	return w.advance(ctx, newest)
}

// fetch returns the last messages of names, from servers that have reached the revision of the scanner.
func (w *window) fetch(ctx context.Context, names []keyName) ([]read.Message, error) {
	subjects := make([]string, len(names))
	for i, name := range names {
		subjects[i] = w.scanner.subject + name.escaped
	}

	defer w.scanner.excuse(time.Now())
	return w.scanner.readSince(ctx, subjects, w.scanner.revision)
}

// advance moves the window to the present, which includes the message with a sequence that a replica has returned.
func (w *window) advance(ctx context.Context, seq uint64) error {
	apply := func(m read.Message) {
		key := w.scanner.keyOf(m.Subject)
		if m.IsAbsent() {
			delete(w.values, key)
		} else if w.query.matches(key) {
			w.values[key] = m
		}
	}

	err := w.scanner.reachSnapshot(ctx, apply)
	if err != nil || w.scanner.revision >= seq {
		return err
	}
	w.scanner.mayBeAhead = true
	return w.scanner.reachSnapshot(ctx, apply)
}
