package membership

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

const (
	manyEntries = 100_000
	roomSize    = 100
)

func roomOf(entry int) string { return fmt.Sprintf("room.%d.", entry/roomSize) }
func keyOf(entry int) string  { return fmt.Sprint(roomOf(entry), "user-", entry) }

func (r *presenceRun) measureSizes(ctx context.Context) error {
	ours := samples{}
	for round := range r.opts.Rounds {
		if err := r.sampleSize(ctx, manyEntries, ours); err != nil {
			return err
		}
		if !r.opts.Wants(caseSyncGrowth) {
			continue
		}

		large := samples{}
		if err := r.sampleSize(ctx, 10*manyEntries, large); err != nil {
			return err
		}
		ours.add(caseSyncGrowth, large[caseSync][0]/ours[caseSync][round])
	}

	r.print(caseLookup, "µs", ours, nil)
	r.print(caseList, "µs", ours, nil)
	r.print(caseMemory, "B", ours, nil)
	r.print(caseOwnMemory, "B", ours, nil)
	r.print(caseSync, "s", ours, nil)
	r.print(caseSyncGrowth, "times", ours, nil)
	return nil
}

// sampleSize fills one node in random order, and measures a second one from its connect on.
func (r *presenceRun) sampleSize(ctx context.Context, entries int, into samples) error {
	owner, err := r.join(ctx, 0)
	if err != nil {
		return err
	}
	defer owner.close()

	empty := measureHeap(ctx)
	for _, entry := range rand.Perm(entries) {
		if _, err := owner.add(ctx, keyOf(entry)); err != nil {
			return err
		}
	}
	filled := measureHeap(ctx)
	into.add(caseOwnMemory, (filled-empty)/float64(entries))

	begin := time.Now()
	reader, err := r.join(ctx, 1)
	if err != nil {
		return err
	}
	defer reader.close()
	into.add(caseSync, time.Since(begin).Seconds())
	if got := len(reader.List("")); got != entries {
		return fmt.Errorf("the new node has %d of %d entries", got, entries)
	}
	into.add(caseMemory, (measureHeap(ctx)-filled)/float64(entries))

	into.add(caseLookup, timeReads(200_000, func() string { return keyOf(rand.N(entries)) }, reader.Lookup))
	into.add(caseList, timeReads(10_000, func() string { return roomOf(rand.N(entries)) }, reader.List))
	return nil
}

// measureHeap returns the live bytes, once the pending broadcasts have had time to leave.
func measureHeap(ctx context.Context) float64 {
	natsio.Sleep(ctx, time.Second)
	runtime.GC()
	runtime.GC()

	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// timeReads returns the mean microseconds of a read. The arguments are random, so most reads miss the CPU's caches.
func timeReads[T any](count int, draw func() string, read func(string) T) float64 {
	arguments := make([]string, count)
	for i := range arguments {
		arguments[i] = draw()
	}

	begin := time.Now()
	for _, argument := range arguments {
		read(argument)
	}
	return time.Since(begin).Seconds() * 1e6 / float64(count)
}

// measureIdle counts the messages on the subjects of presence for a minute.
func (r *presenceRun) measureIdle(ctx context.Context) error {
	const nodes = 3
	var last *ourDirectory
	for server := range nodes {
		d, err := r.join(ctx, server)
		if err != nil {
			return err
		}
		defer d.close()

		if _, err := d.add(ctx, keyOf(server)); err != nil {
			return err
		}
		last = d
	}
	natsio.Sleep(ctx, 40*time.Second) // The beacons slow down for half a minute after a change.

	sub, err := last.node.Conn().SubscribeSync(wire.Cluster(presenceCluster).Subject(wire.Presence, ">"))
	if err != nil {
		return err
	}
	if !natsio.Sleep(ctx, time.Minute) {
		return ctx.Err()
	}

	messages, _, err := sub.Pending()
	if err == nil {
		r.print(caseIdle, "1/min", samples{caseIdle: {float64(messages) / nodes}}, nil)
	}
	return err
}
