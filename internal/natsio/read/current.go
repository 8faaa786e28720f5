package read

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// This file reads sets of records, which have one subject each. Most sets are nearly empty, and some have thousands.

const (
	// fewRecords is how many records are read from the leader before a batch is worth its additional requests.
	fewRecords = 4

	scanPageSize, scanPageBytes = 2000, 1 << 20
	// These keep the pending replies below the size at which NATS drops a slow consumer.
	maxConcurrentBatches, maxConcurrentGets = 4, 16
)

// Scan yields the messages that match a filter, like [All]. It asks the leader for the first few, and reads the others in
// pages if the NATS user may do so.
func Scan(ctx context.Context, nc *nats.Conn, stream, filter string) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		q := Query{Seq: 1, NextBySubj: filter}
		for range fewRecords {
			m, ok, err := Get(ctx, nc, stream, q)
			if err != nil {
				yield(Message{}, err)
				return
			}
			if !ok || !yield(m, nil) {
				return
			}
			q.Seq = m.Seq + 1
		}

		if access.Allows(ctx, nc, readerOf(nc, stream).directSubject()) {
			q.Batch, q.MaxBytes = scanPageSize, scanPageBytes
		}
		All(ctx, nc, stream, q)(yield)
	}
}

// CurrentMatches returns the last message of each subject that matches a filter. Unlike a page, the result has no message
// that only a lagging replica still holds. The subjects must change rarely, because the read ends only when it has caught up.
func CurrentMatches(ctx context.Context, nc *nats.Conn, stream, filter string) (map[string]Message, error) {
	found := map[string]Message{}
	for m, err := range Scan(ctx, nc, stream, filter) {
		if err != nil {
			return nil, err
		}
		found[m.Subject] = m
	}

	if len(found) <= fewRecords || IsSingleServer(nc) {
		return found, nil
	}
	return Current(ctx, nc, stream, slices.Sorted(maps.Keys(found)))
}

// Current returns the last messages of any number of distinct subjects. No message is older than the call, and a subject that
// the result omits has none.
func Current(ctx context.Context, nc *nats.Conn, stream string, subjects []string) (map[string]Message, error) {
	found := make(map[string]Message, len(subjects))
	var mu sync.Mutex
	var reads sync.WaitGroup
	for round := range slices.Chunk(subjects, maxConcurrentBatches*MaxLastEach) {
		for batch := range slices.Chunk(round, MaxLastEach) {
			reads.Go(func() {
				some := readBatchAtReplicas(ctx, nc, stream, batch)
				mu.Lock()
				defer mu.Unlock()
				maps.Copy(found, some)
			})
		}
		reads.Wait()
	}

	// Only the leader can confirm an absence. It also answers if the replicas have failed.
	for round := range slices.Chunk(listMissing(subjects, found), maxConcurrentGets) {
		messages := make([]Message, len(round))
		errs := make([]error, len(round))
		for i, subject := range round {
			reads.Go(func() { messages[i], errs[i] = readLastAtLeader(ctx, nc, stream, subject) })
		}
		reads.Wait()

		if err := cmp.Or(errs...); err != nil {
			return nil, err
		}
		for _, m := range messages {
			if m.Seq != 0 {
				found[m.Subject] = m
			}
		}
	}
	return found, nil
}

// readBatchAtReplicas repeats [LastEach] while that makes progress, because its answer ends early if the messages are large.
func readBatchAtReplicas(ctx context.Context, nc *nats.Conn, stream string, subjects []string) map[string]Message {
	found := make(map[string]Message, len(subjects))
	for len(subjects) > maxConcurrentGets {
		some, err := LastEach(ctx, nc, stream, subjects)
		if err != nil || len(some) == 0 {
			break
		}
		maps.Copy(found, some)
		subjects = listMissing(subjects, some)
	}
	return found
}

func readLastAtLeader(ctx context.Context, nc *nats.Conn, stream, subject string) (m Message, err error) {
	err = natsio.Retry(ctx, nc, func(ctx context.Context) (err error) {
		m, _, err = GetLarge(ctx, nc, stream, Query{LastBySubj: subject})
		return err
	}, natsio.LargeReply())
	return m, err
}

func listMissing(subjects []string, found map[string]Message) []string {
	return slices.DeleteFunc(slices.Clone(subjects), func(subject string) bool { return found[subject].Seq != 0 })
}
