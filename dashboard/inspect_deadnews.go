package dashboard

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/deadletters"
)

const (
	kindsPerRound = 16               // how many kinds are counted concurrently
	recountAfter  = 10 * time.Second // the count may have come from a replica that was lagging
)

// recentCount summarizes the recent dead letters of one kind.
type recentCount struct {
	deadletters.Recent
	total   int       // all dead letters of the kind at the time of counting
	counted time.Time // when they were counted
}

// recentDeadLetters counts the dead letters of the last 15 minutes without reading them, so its cost depends only on the
// number of kinds.
type recentDeadLetters struct {
	lastSeq uint64
	counts  map[string]recentCount
}

func (d *recentDeadLetters) refresh(
	ctx context.Context, letters *deadletters.Letters, now time.Time, o cluster.Overview,
) (map[string]recentCount, error) {
	kinds := slices.DeleteFunc(slices.Clone(o.Kinds), func(k cluster.KindOverview) bool { return k.Dead == 0 })
	if len(kinds) == 0 {
		d.counts = nil
		return nil, nil
	}
	lastSeq, err := letters.LastSeq(ctx)
	if err != nil {
		return nil, err
	}
	since, counts := now.Add(-recentPeriod), map[string]recentCount{}
	kinds = slices.DeleteFunc(kinds, func(k cluster.KindOverview) bool {
		c := d.counts[k.Kind]
		counts[k.Kind] = c
		isCurrent := c.Count == 0 || !c.First.Before(since) && now.Sub(c.counted) < recountAfter
		return isCurrent && lastSeq == d.lastSeq && c.total == k.Dead
	})
	for round := range slices.Chunk(kinds, kindsPerRound) {
		recent, errs := make([]deadletters.Recent, len(round)), make([]error, len(round))
		var counting sync.WaitGroup
		for n, k := range round {
			counting.Go(func() { recent[n], errs[n] = letters.CountRecent(ctx, k.Kind, since) })
		}
		counting.Wait()
		if err := cmp.Or(errs...); err != nil {
			return nil, err
		}
		for n, k := range round {
			counts[k.Kind] = recentCount{recent[n], k.Dead, now}
		}
	}
	d.lastSeq, d.counts = lastSeq, counts
	return counts, nil
}
