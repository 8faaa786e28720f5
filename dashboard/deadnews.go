package dashboard

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
)

// recentCount summarizes the recent dead letters of one kind.
type recentCount struct {
	count int
	last  time.Time
}

// recentDeadLetters tracks the dead letters of the last 15 minutes. It reads incrementally, and starts over when a
// count has decreased because dead letters were replayed or dropped.
type recentDeadLetters struct {
	letters []recentLetter
	after   uint64
	counts  map[string]int
}

type recentLetter struct {
	kind string
	died time.Time
}

func (d *recentDeadLetters) refresh(
	ctx context.Context, letters cluster.DeadLetters, now time.Time, o cluster.Overview,
) (map[string]recentCount, error) {
	counts := map[string]int{}
	for _, k := range o.Kinds {
		if counts[k.Kind] = k.Dead; k.Dead < d.counts[k.Kind] {
			d.letters, d.after = nil, 0
		}
	}
	since := now.Add(-recentPeriod)
	for l, err := range letters.Find(ctx, cluster.DeadFilter{Since: since, After: d.after}) {
		if err != nil {
			return nil, err
		}
		d.letters = append(d.letters, recentLetter{l.Kind, l.Died.UTC()})
		d.after = l.Seq
	}
	d.counts = counts
	d.letters = slices.DeleteFunc(d.letters, func(l recentLetter) bool { return l.died.Before(since) })
	news := map[string]recentCount{}
	for _, l := range d.letters {
		news[l.kind] = recentCount{news[l.kind].count + 1, l.died}
	}
	return news, nil
}
