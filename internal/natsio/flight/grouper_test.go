package flight

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

func TestRequestLeavesAStalledQueue(t *testing.T) {
	for name, test := range map[string]struct{ timeout, want time.Duration }{
		"when a group could miss its deadline": {natsio.RequestTimeout + time.Second, time.Second},
		"when those ahead have timed out":      {time.Hour, natsio.RequestTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := Grouper[int, time.Duration]{individual: 1}
				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				defer cancel()
				begin := time.Now()
				waited, err := g.Send(ctx, GroupPolicy{Busy: 1, MinSize: 2}, 0,
					func(error) (time.Duration, error) { return time.Since(begin), nil }, nil)
				if err != nil || waited != test.want || len(g.queue) > 0 {
					t.Errorf("the request was sent after %v, %v, and %d are queued", waited, err, len(g.queue))
				}
			})
		})
	}
}

func TestRequestsLinger(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		requests, urgent int // urgent is the position, from 1, of a request that may not linger.
		interval         time.Duration
		sizes            []int // of the groups
		last             time.Duration
	}{
		"alone":           {requests: 1, last: lingerGap},
		"until a gap":     {requests: 40, interval: ms, sizes: []int{40}, last: 39*ms + lingerGap},
		"until full":      {requests: lingerSize + 2, sizes: []int{lingerSize, 2}, last: lingerGap},
		"until too old":   {requests: 26, interval: maxLinger / 25, sizes: []int{26}, last: maxLinger},
		"until an urgent": {requests: 3, urgent: 3, interval: ms, sizes: []int{3}, last: 2 * ms},
		"urgent":          {requests: 1, urgent: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var g Grouper[int, int]
				var sizes []int
				sendGroup := func(_ context.Context, group []*GroupedRequest[int, int]) time.Duration {
					sizes = append(sizes, len(group))
					return 0
				}
				var senders sync.WaitGroup
				begin := time.Now()
				for i := 1; i <= test.requests; i++ {
					time.Sleep(time.Until(begin.Add(time.Duration(i-1) * test.interval)))
					policy := GroupPolicy{Busy: 16, MinSize: 2, MayLinger: i != test.urgent}
					senders.Go(func() {
						_, _ = g.Send(t.Context(), policy, i, func(error) (int, error) { return 0, nil }, sendGroup)
					})
					synctest.Wait()
				}
				senders.Wait()
				if last := time.Since(begin); !slices.Equal(sizes, test.sizes) || last != test.last {
					t.Errorf("groups of %v, the last after %v; want %v after %v", sizes, last, test.sizes, test.last)
				}
			})
		})
	}
}

func TestGroupLastsAsLongAsItsLastCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := Grouper[int, int]{individual: 1}
		begin := time.Now()
		var lasted time.Duration
		sendGroup := func(ctx context.Context, _ []*GroupedRequest[int, int]) time.Duration {
			natsio.Sleep(ctx, natsio.RequestTimeout)
			lasted = time.Since(begin)
			return VerdictLifetime
		}

		var callers sync.WaitGroup
		for _, patience := range []time.Duration{time.Millisecond, time.Second} {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(patience, cancel)
			callers.Go(func() {
				_, err := g.Send(ctx, GroupPolicy{Busy: 1, MinSize: 2, MayAbandon: true}, 0, nil, sendGroup)
				if took := time.Since(begin); !errors.Is(err, context.Canceled) || took != patience {
					t.Errorf("Send() = %v after %v, want context.Canceled after %v", err, took, patience)
				}
			})
		}
		callers.Wait()

		if pause := time.Until(g.offUntil); lasted != time.Second || pause != 0 || g.individual != 1 {
			t.Errorf("the group lasted %v, and left a pause of %v and %d individual requests, want 1s, 0s and 1",
				lasted, pause, g.individual)
		}
	})
}
