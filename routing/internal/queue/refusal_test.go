package queue_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestPullsFollowTheLimitsOfTheConsumer(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t, natstest.ConfigText("jetstream { max_file_store: 1TB, limits { max_request_batch: 2 } }")).URL()
	var ran runs
	q := join(t, url, "a", ran.kind())
	sendRange := func(from, to int) {
		for i := from; i < to; i++ {
			send(t, q, "work", fmt.Sprint(i))
		}
	}
	sendRange(0, 100)
	natstest.Eventually(t, "the backlog is handled", func() bool { return ran.len() == 100 })

	work := stream(t, url, "WORK")
	config := must(work.Consumer(t.Context(), q.Naming.WorkConsumer("k"))).CachedInfo().Config
	config.MaxRequestExpires = time.Second
	must(work.UpdateConsumer(t.Context(), config))
	sendRange(100, 110)
	natstest.Eventually(t, "Check names the limit", func() bool {
		return strings.Contains(fmt.Sprint(q.Check(t.Context())), "MaxRequestExpires")
	})

	config.MaxRequestExpires = 0
	must(work.UpdateConsumer(t.Context(), config))
	natstest.Eventually(t, "the node recovers", func() bool { return ran.len() == 110 && q.Check(t.Context()) == nil })
}
