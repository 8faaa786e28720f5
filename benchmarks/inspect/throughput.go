package inspect

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

// samplePerStored makes a sample last 4 s at full size, which is less than one scan takes beside busy handlers. A search
// runs at full speed for its first 300 ms, so a much shorter sample would show only that burst.
const samplePerStored = 20 * time.Microsecond

// compareThroughput alternates between repeating work alone and beside a repeated search, and prints both rates as r.
// Each call of work handles count items.
func (t *trial) compareThroughput(
	ctx context.Context, r bench.Result, count int, work func() error, search func(context.Context) error,
) error {
	length, samples := time.Duration(t.size)*samplePerStored, map[bool][]float64{}
	for i := range 2 * t.Rounds {
		searching := i%4 == 1 || i%4 == 2 // This order cancels out a drift.
		searchCtx, stop := context.WithCancel(ctx)
		var searcher sync.WaitGroup
		var err, searchErr error
		searcher.Go(func() {
			for searching && searchErr == nil {
				searchErr = search(searchCtx)
			}
		})
		begin, done := time.Now(), 0
		for err == nil && (done == 0 || time.Since(begin) < length) {
			err, done = work(), done+count
		}
		samples[searching] = append(samples[searching], float64(done)/time.Since(begin).Seconds())
		stop()
		if searcher.Wait(); !errors.Is(searchErr, context.Canceled) {
			err = errors.Join(err, searchErr)
		}
		if err != nil {
			return err
		}
	}
	r.Note += fmt.Sprintf(", in samples of %v", length)
	t.out.Print(r.Of(samples[true]).Beside("no search", samples[false]))
	return nil
}
