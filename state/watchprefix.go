package state

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/natsio/read"
)

// WatchPrefix yields the values of the keys that start with prefix, and then their changes, in batches until ctx is
// canceled. Use it to keep an in-memory copy. The first batch has all current values, and may be empty. After each batch,
// the copy equals the store at some moment, so it never has a part of a transaction.
//
// A batch is sorted by key, and can skip intermediate values. A value that expires is reported as deleted within about a
// second. A key that an operator purges can take 30 s if other keys are changing or expiring.
//
// NATS filters as for [Store.WithPrefix], so a prefix that ends with a dot costs about as much as the keys that it matches.
// WatchPrefix resumes after an outage. If NATS has lost writes or was restored, the next batch corrects the copy.
//
// If a value cannot be decoded as a T, the error names its key, and the batch has the other changes. An error with a nil
// batch ends the loop: the connection is closed, the bucket is deleted or a permission is missing.
func (s *Store[T]) WatchPrefix(ctx context.Context, prefix string) iter.Seq2[[]Change[T], error] {
	return func(yield func([]Change[T], error) bool) {
		inCopy := map[string]bool{}
		isFirst := true

		w := s.bucket.newWatcher(prefix)
		w.needsSnapshots = true
		w.deliver = func(ctx context.Context, pending []read.Message) ([]read.Message, error) {
			batch, err := s.decodeBatch(prefix, pending, inCopy)
			if len(batch) == 0 && err == nil && !isFirst {
				return nil, nil
			}

			isFirst = false
			if ctx.Err() != nil || !yield(batch, err) {
				return nil, errStopped
			}
			return nil, nil
		}

		if err := w.run(ctx); err != nil {
			yield(nil, s.wrapError("watch", prefix, err))
		}
	}
}

// decodeBatch returns the net changes for a copy, and updates the set of its keys.
func (s *Store[T]) decodeBatch(prefix string, changes []read.Message, inCopy map[string]bool) (batch []Change[T], err error) {
	latest := map[string]read.Message{}
	for _, m := range changes {
		key := s.bucket.keyOf(m.Subject)
		if strings.HasPrefix(key, prefix) && !s.bucket.isReserved(m.Subject) {
			latest[key] = m
		}
	}

	batch = make([]Change[T], 0, len(latest))
	for _, key := range slices.Sorted(maps.Keys(latest)) {
		value, decodeErr := decodeValue[T](latest[key])
		switch {
		case decodeErr != nil:
			err = s.wrapError("watch", key, decodeErr)
		case !latest[key].IsAbsent():
			inCopy[key] = true
			batch = append(batch, Change[T]{Key: key, Value: value})
		case inCopy[key]:
			delete(inCopy, key)
			batch = append(batch, Change[T]{Key: key, Deleted: true})
		}
	}
	return batch, err
}
