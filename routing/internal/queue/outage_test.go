package queue_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// loseQuorum kills all servers but the first, and returns a function that restarts them.
func loseQuorum(t *testing.T, c *natstest.Cluster) (restore func()) {
	for _, s := range c.Servers[1:] {
		s.Kill()
	}
	time.Sleep(25 * time.Second) // The leaders on the first server step down, and a failover would be over.

	return func() {
		for _, s := range c.Servers[1:] {
			s.RestartNoWait(t)
		}
		for _, s := range c.Servers[1:] {
			s.WaitReady(t)
		}
	}
}

func TestPullsKeepTheirSubscriptionInAnOutage(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	url := c.Servers[0].URL()
	var ran runs
	q := join(t, url, "a", ran.kind())
	restore := loseQuorum(t, c)

	// This subscriber receives the pulls without answering them, as a leader does that is cut off.
	pulls := must(natstest.Dial(t, url).SubscribeSync("$JS.API.CONSUMER.MSG.NEXT.*." + q.Naming.WorkConsumer("k")))
	inboxes := map[string]bool{}
	for range 4 {
		reply := must(pulls.NextMsg(time.Minute)).Reply
		inboxes[strings.Split(reply, ".")[1]] = true
	}
	if len(inboxes) != 1 {
		t.Errorf("4 pulls used %d subscriptions, want 1", len(inboxes))
	}

	restore()
	send(t, q, "work", "after")
	natstest.Eventually(t, "the message runs", func() bool { return ran.of("after") > 0 })
}

func TestSendsBackOffInAnOutage(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	var ran runs
	q := join(t, c.Servers[0].URL(), "a", ran.kind())
	restore := loseQuorum(t, c)

	const sends = 100
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var senders sync.WaitGroup
	for i := range sends {
		senders.Go(func() {
			if err := q.Send(ctx, msgstore.Message{To: "work", Kind: "k", Header: queue.Label(fmt.Sprint(i))}); err != nil {
				t.Error(err)
			}
		})
	}
	time.Sleep(15 * time.Second) // The backoff reaches its limit, even if the idle node had not noticed the outage.

	began := time.Now()
	before := q.NC.Stats().OutMsgs
	time.Sleep(5 * time.Second) // This is the measured period.
	got := q.NC.Stats().OutMsgs - before
	withoutBackoff := sends * uint64(time.Since(began)/natsio.RetryDelay)
	t.Logf("%d pending sends made %d requests", sends, got)
	if got > withoutBackoff/5 {
		t.Errorf("got %d requests, want at most %d", got, withoutBackoff/5)
	}

	restore()
	senders.Wait()
	natstest.Eventually(t, "all messages run", func() bool { return ran.len() == sends })
}
