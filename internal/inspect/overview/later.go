package overview

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// The subject of a retry does not name its kind, so retries are counted by reading them. These limits bound that cost for
// each stream that retries come from.
const (
	maxScannedRetries = 2000
	maxScannedBytes   = 2 << 20
	retryScanTimeout  = time.Second
)

// laterReader reads the messages that wait for a time, or whose time has come. The permissions of an observer may
// predate these reads, so it skips those that the NATS user may not make.
type laterReader struct {
	js    jetstream.JetStream
	names wire.Cluster
}

// mayRead reports whether the NATS user may read pages of a stream, which come from a replica and end at the leader.
func (r laterReader) mayRead(ctx context.Context, stream string) bool {
	return access.Allows(ctx, r.js.Conn(), "$JS.API.DIRECT.GET."+stream, "$JS.API.STREAM.MSG.GET."+stream)
}

// readRetries returns the retries in LATER by kind, and whether there may be more.
func (r laterReader) readRetries(ctx context.Context) (all map[string]Retries, hasMore bool) {
	ctx, cancel := context.WithTimeout(ctx, retryScanTimeout)
	defer cancel()
	if !r.mayRead(ctx, r.names.Stream(wire.Later)) {
		return nil, true
	}
	all = map[string]Retries{}
	var mu sync.Mutex
	var scans sync.WaitGroup
	// A filter with a literal prefix spares the server a walk over the subjects of all delayed messages.
	for _, origin := range []wire.Stream{wire.Work, wire.Lanes, wire.Mail, wire.Fanout} {
		scans.Go(func() {
			copies, complete := r.readCopies(ctx, origin)
			mu.Lock()
			defer mu.Unlock()
			hasMore = hasMore || !complete
			for _, stored := range copies {
				if m, ok := waiting.InLater(r.names, stored); ok && m.State() == stats.QueuedRetrying {
					var t waiting.Tally
					t.Add(m)
					all[m.Kind] = all[m.Kind].Plus(RetriesOf(t))
				}
			}
		})
	}
	scans.Wait()
	return all, hasMore
}

// readCopies returns the oldest messages in LATER that are copies of messages from a stream, and whether that is all.
func (r laterReader) readCopies(ctx context.Context, origin wire.Stream) (all []read.Message, complete bool) {
	q := read.Query{Seq: 1, NextBySubj: r.names.Subject(wire.Delayed, r.names.Stream(origin)+".>")}
	for size := 0; len(all) < maxScannedRetries && size < maxScannedBytes; {
		q.Batch, q.MaxBytes = maxScannedRetries-len(all), maxScannedBytes-size
		page, err := read.Page(ctx, r.js.Conn(), r.names.Stream(wire.Later), q)
		if len(page) == 0 {
			return all, err == nil
		}
		for _, m := range page {
			size += len(m.Data)
		}
		all, q.Seq = append(all, page...), page[len(page)-1].Seq+1
	}
	return all, false
}

// readDue returns the messages that have fallen due and that no node has forwarded yet, by destination.
func (r laterReader) readDue(ctx context.Context) (waiting.Backlogs, error) {
	due := waiting.Backlogs{}
	for stream, family := range map[wire.Stream]wire.Family{wire.Later: wire.Due, wire.Waits: wire.Woken} {
		name := r.names.Stream(stream)
		request := "$JS.API.CONSUMER.INFO." + name + "." + wire.DueConsumer
		if !access.Allows(ctx, r.js.Conn(), request) || !r.mayRead(ctx, name) {
			continue
		}
		if stream == wire.Waits {
			if exists, err := read.Exists(ctx, r.js.Conn(), name); err == nil && !exists {
				continue
			}
		}
		err := r.addDue(ctx, due, name, r.names.Subject(family, ">"))
		if err != nil && !errors.Is(err, natsio.ErrDenied) && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil, fmt.Errorf("count the due messages in %s: %w", name, err)
		}
	}
	return due, nil
}

func (r laterReader) addDue(ctx context.Context, due waiting.Backlogs, stream, filter string) error {
	next := uint64(1)
	switch c, err := read.Consumer(ctx, r.js, stream, wire.DueConsumer); {
	case errors.Is(err, jetstream.ErrConsumerNotFound): // No node has ever had a handler.
	case err != nil || c.NumPending == 0:
		return err
	default:
		next = c.Delivered.Stream + 1
	}
	info, err := read.InfoUntilAnswered(ctx, r.js, stream, filter)
	if err != nil {
		return err
	}

	var mu sync.Mutex
	for some := range slices.Chunk(slices.Sorted(maps.Keys(info.State.Subjects)), maxConcurrentLookups) {
		var counting sync.WaitGroup
		for _, subject := range some {
			counting.Go(func() {
				n, first, failed := read.Count(ctx, r.js.Conn(), stream, read.Query{Seq: next, NextBySubj: subject})
				mu.Lock()
				defer mu.Unlock()
				if failed != nil {
					err = failed
					return
				}
				due.Add(r.names.Destination(subject), waiting.Backlog{Messages: n, Oldest: first.Time})
			})
		}
		counting.Wait()
		if err != nil {
			return err
		}
	}
	return nil
}
