package queue

import (
	"testing"
	"time"

	"github.com/catga/catga-go/routing/internal/msgstore"
)

func TestPoolFetcherChoosesTheDemand(t *testing.T) {
	for name, tt := range map[string]struct {
		behind                 uint64
		crashes, emptyFetches  int
		isLimited, isPaused    bool
		blockedFor, unanswered time.Duration
		want                   int
	}{
		"an empty queue":                {},
		"a backlog":                     {behind: 100, want: 100},
		"a few, shared with a peer":     {behind: 4, want: 2},
		"redeliveries are not counted":  {crashes: 1, want: 4},
		"another node has taken a few":  {behind: 4, emptyFetches: 1},
		"a busy server":                 {behind: 100, emptyFetches: maxEmptyFetches - 1, want: 100},
		"the backlog is gone":           {behind: 100, emptyFetches: maxEmptyFetches},
		"the ClusterLimit is reached":   {behind: 100, emptyFetches: 2, isLimited: true},
		"the fetch is lost":             {behind: 100, emptyFetches: 1, unanswered: time.Second},
		"a pause":                       {behind: 100, isPaused: true},
		"the slots are briefly blocked": {behind: 100, blockedFor: slotGrace - 1, want: 100},
		"the slots stay blocked":        {behind: 100, blockedFor: slotGrace},
	} {
		f := poolFetcher{slots: 4}
		m := &message{Entry: &msgstore.Entry{Behind: tt.behind, Deliveries: 1 + tt.crashes}}
		f.noteDelivery(m, time.Millisecond, func() int { return 2 })
		for range tt.emptyFetches {
			f.beginFetch(4)
		}
		f.trackBlocked(tt.blockedFor > 0, start)

		window := &pullWindow{lastRequest: start}
		if got := f.chooseDemand(window, !tt.isPaused, tt.isLimited, start.Add(tt.blockedFor+tt.unanswered)); got != tt.want {
			t.Errorf("%s: chooseDemand() = %d, want %d", name, got, tt.want)
		}
	}
}

func TestPoolFetcherSlowsDownInABacklog(t *testing.T) {
	f := poolFetcher{slots: 4, backlog: 100}
	if first, second := f.beginFetch(4), f.beginFetch(4); first != fetchExpiry || second != slowFetchExpiry {
		t.Errorf("the fetches last %v and %v, want %v and %v", first, second, fetchExpiry, slowFetchExpiry)
	}
}
