package cases_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

const crowd = 600

// The streams of cluster "c".
const topicStream, jobStream, stateStream = "catga_c_TOPICS", "KV_catga-jobs_c", "KV_catga-state_c_prices"

// dropNotifications stops the server from republishing the messages of a stream.
func dropNotifications(t *testing.T, n *cluster.Node, stream string) jetstream.Stream {
	t.Helper()
	js, err := jetstream.New(n.Conn())
	check(t, err)
	s, err := js.Stream(t.Context(), stream)
	check(t, err)
	config := s.CachedInfo().Config
	config.RePublish = nil
	s, err = js.UpdateStream(t.Context(), config)
	check(t, err)
	return s
}

func TestFollowersShareRequestsAndIdleCheaply(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		sender, n := join(t, srv, nil), join(t, srv, nil)
		check(t, sender.Send(t.Context(), cluster.Topic("other"), note{}))
		infos := countRequests(t, srv, "$JS.API.STREAM.INFO."+topicStream)
		ctx, cancel := context.WithCancel(t.Context())
		var received atomic.Int64
		defer startCrowd(crowd, func(i int) {
			for _, err := range cluster.Follow[note](ctx, n, fmt.Sprint("room.", i), cluster.Since(0)) {
				if err != nil {
					t.Error(err)
				}
				received.Add(1)
			}
		})()
		defer cancel()
		atMost(t, "stream info requests", infos(), 20)

		time.Sleep(5 * time.Second) // The poll settles.
		before := n.Conn().Stats().OutBytes
		time.Sleep(5 * time.Second) // Ten rounds pass without a message.
		atMost(t, "bytes sent while idle", int(n.Conn().Stats().OutBytes-before), 10_000)

		dropNotifications(t, sender, topicStream)
		check(t, sender.Send(t.Context(), cluster.Topic("room.7"), note{}))
		time.Sleep(time.Second) // The next round finds the message.
		if got := received.Load(); got != 1 {
			t.Errorf("%d messages arrived without a notification, want 1", got)
		}
	})
}

func TestReadersOfOneTopicShareRequests(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		n := join(t, srv, nil)
		for range 20 {
			check(t, n.Send(t.Context(), cluster.Topic("room"), note{}))
		}
		reads := countRequests(t, srv, readsOf(topicStream)...)
		startCrowd(crowd, func(int) {
			got := 0
			for _, err := range cluster.Read[note](t.Context(), n, "room", cluster.Last(5)) {
				if got++; err != nil {
					t.Error(err)
				}
			}
			if got != 5 {
				t.Errorf("read %d messages, want 5", got)
			}
		})()
		atMost(t, "requests", reads(), crowd)
	})
}

func TestResultWaitersIdleCheaplyAndSurviveLostNotifications(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		worker := join(t, srv, func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[note]) (int, error) { return 1, nil })
		})
		check(t, worker.Pause("note"))
		n := join(t, srv, nil)
		infos := countRequests(t, srv, "$JS.API.STREAM.INFO."+jobStream)
		startCrowd(crowd, func(i int) {
			if err := jobs.Start(t.Context(), n, fmt.Sprint(i), cluster.Any(), note{}, cluster.After(time.Hour)); err != nil {
				t.Error(err)
			}
		})()
		atMost(t, "stream info requests of the first jobs", infos(), crowd/6)

		var canceled atomic.Int64
		wait := startCrowd(2*crowd, func(i int) {
			if _, err := jobs.Result[int](t.Context(), n, fmt.Sprint(i/2)); errors.Is(err, jobs.ErrCanceled) {
				canceled.Add(1)
			}
		})
		time.Sleep(49 * time.Second) // The poll settles, and the reconciler and its census read the new records.
		reads := countRequests(t, srv, readsOf(jobStream)...)
		time.Sleep(10 * time.Second) // Five rounds pass without a change.
		atMost(t, "requests while idle", reads(), 100)

		dropNotifications(t, worker, jobStream)
		for i := range crowd {
			check(t, jobs.Cancel(t.Context(), worker, fmt.Sprint(i)))
		}
		time.Sleep(3 * time.Second) // The next round finds the changes.
		if got := canceled.Load(); got != 2*crowd {
			t.Errorf("%d waiters have noticed the cancellation, want %d", got, 2*crowd)
		}
		check(t, n.Close())
		wait()
	})
}

func TestResultReportsAPurgedJob(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := join(t, natstest.Memory(t), func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[note]) (int, error) { return 1, nil })
		})
		check(t, jobs.Start(t.Context(), n, "x", cluster.Any(), note{}, cluster.After(time.Hour)))
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		defer startCrowd(3, func(int) {
			if _, err := jobs.Result[int](ctx, n, "x"); !errors.Is(err, jobs.ErrNotFound) {
				t.Errorf("got %v, want ErrNotFound", err)
			}
		})()
		synctest.Wait()
		check(t, dropNotifications(t, n, jobStream).Purge(t.Context()))
	})
}

func TestStateCallersShareRequestsAndIdleCheaply(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		n := join(t, srv, nil)
		reads := countRequests(t, srv, readsOf(stateStream)...)
		stores := make([]*state.Store[int], crowd)
		startCrowd(crowd, func(i int) {
			var err error
			if stores[i], err = state.Open[int](t.Context(), n, "prices"); err != nil {
				t.Error(err)
			}
		})()
		atMost(t, "requests of Open", reads(), crowd/2)

		ctx, cancel := context.WithCancel(t.Context())
		var received atomic.Int64
		defer startCrowd(crowd, func(i int) {
			for _, err := range stores[i].Watch(ctx) {
				if err != nil {
					t.Error(err)
				}
				received.Add(1)
			}
		})()
		defer cancel()
		atMost(t, "requests of starting watchers", reads(), crowd/2)
		time.Sleep(10 * time.Second) // Ten rounds pass without a change.
		atMost(t, "requests while idle", reads(), 60)

		increment := func() {
			_, err := stores[0].Update(t.Context(), "tea", func(price *int) error { *price++; return nil })
			check(t, err)
		}
		increment()
		atMost(t, "requests after a change", reads(), crowd/2)
		dropNotifications(t, n, stateStream)
		increment()
		time.Sleep(1500 * time.Millisecond) // The next round finds the change.
		if got := received.Load(); got != 2*crowd {
			t.Errorf("the watchers have seen %d changes, want %d", got, 2*crowd)
		}
	})
}
