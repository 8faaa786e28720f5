//go:build long

package released_test

import (
	"net/http"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// TestEventsOfAReleaseAreInspected finds and retries an event whose group runs the third release. That release would
// handle a dropped event all the same, so dropping one is refused.
func TestEventsOfAReleaseAreInspected(t *testing.T) {
	natstest.Slow(t)
	natstest.Scenario(t)
	t.Parallel()
	url := natstest.Start(t).URL()
	start(t, must(t, third.program), spec{ID: "a", URL: url, API: thirdAPI, Hold: true}).await(t, "joined")
	operator, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer operator.Close()
	ctx, queued := bounded(t), operator.Queued()
	if err := operator.Observe(ctx); err != nil {
		t.Fatal(err)
	}
	if err := operator.Publish(ctx, cluster.Raw{Name: "paid", Data: []byte(`{"Text":"backoff"}`)}, cluster.OrderingKey("k")); err != nil {
		t.Fatal(err)
	}
	awaitFailures := func(n int) (ref string) {
		natstest.Eventually(t, "the event is in its backoff", func() bool {
			for m, err := range queued.Find(ctx, cluster.QueuedFilter{Group: "billing", State: cluster.QueuedRetrying}) {
				ref = m.Ref
				return err == nil && m.Failures == n
			}
			return false
		})
		return ref
	}
	ref := awaitFailures(1)
	for name, err := range map[string]error{"Drop": queued.Drop(ctx, ref), "DeadLetter": queued.DeadLetter(ctx, ref)} {
		if cluster.HTTPStatus(err) != http.StatusConflict {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := queued.RunNow(ctx, ref); err != nil {
		t.Fatal(err)
	}
	awaitFailures(2)
}
