package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// A starter crashes between the record and the message, or does not, and another one repeats the call.
func TestRepeatedStartLeavesExactlyOneMessage(t *testing.T) {
	natstest.Heavy(t)
	large := flow{strings.Repeat("x", 40_000)}
	for name, c := range map[string]struct {
		to         cluster.Target
		body       flow
		delay, gap time.Duration
	}{
		"immediately":                    {cluster.Any(), flow{}, 0, 0},
		"not due":                        {cluster.Any(), flow{}, time.Hour, 0},
		"due":                            {cluster.Any(), flow{}, time.Second, 3 * time.Second},
		"due with key":                   {cluster.Key("k"), flow{}, time.Second, 3 * time.Second},
		"due at node":                    {cluster.To("n"), flow{}, time.Second, 3 * time.Second},
		"due and large":                  {cluster.Any(), large, time.Second, 3 * time.Second},
		"after the deduplication window": {cluster.Any(), flow{}, 0, 130 * time.Second},
	} {
		for _, crashes := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", crashes), func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					ctx, test := t.Context(), clustertest.New(t)
					n := test.Node("n", func(n *cluster.Node) { // A plain handler has no reconciler.
						cluster.Handle(n, func(context.Context, *cluster.Msg[flow]) error { return nil })
					})
					web := test.Node("web", nil)
					start(t, web, "creates the bucket", flow{}, cluster.After(day))
					wantError(t, n.PauseKind(ctx, "flow"), nil)
					startAt := func(n *cluster.Node) error { return jobs.Start(ctx, n, "x", c.to, c.body, cluster.After(c.delay)) }
					if crashes {
						test.KillAtWrite("web", 2)
					}
					if err := startAt(web); (err != nil) != crashes {
						t.Fatalf("the first Start returned %v", err)
					}
					for range 2 {
						time.Sleep(c.gap)
						wantError(t, startAt(n), nil)
					}
					if dropped, err := n.Queued().DropAll(ctx, cluster.QueuedFilter{Kind: "flow", ID: "x"}); dropped != 1 {
						t.Errorf("the job had %d messages (%v)", dropped, err)
					}
					wantFlow(t, n, "x", jobs.Canceled, "")
				})
			})
		}
	}
}

// At first, neither a queue nor the record shows that the job is running.
func TestStartThatIsRepeatedAsTheJobBeginsRunsItOnce(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		began := make(chan struct{}, 2)
		n := clustertest.New(t).Node("n", handleFlows(func(context.Context, *cluster.Node, string) (bool, error) {
			began <- struct{}{}
			time.Sleep(time.Second)
			return true, nil
		}, cluster.Concurrency(2)))
		large := flow{strings.Repeat("x", 40_000)}
		start(t, n, "x", large, cluster.After(time.Second))
		<-began
		start(t, n, "x", large, cluster.After(time.Second))
		time.Sleep(3 * time.Second)
		wantFlow(t, n, "x", jobs.Done, "true")
		if len(began) > 0 {
			t.Error("the handler has run twice")
		}
	})
}

func TestRepeatedStartFailsWhileItsMessageIsMissing(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, test := t.Context(), clustertest.New(t)
		n, web := test.Node("n", handleByID(nil)), test.Node("web", nil)
		wantError(t, n.PauseKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Second)
		start(t, web, "queued", flow{})
		test.KillAtWrite("web", 2)
		wantError(t, jobs.Start(ctx, web, "x", cluster.Any(), flow{}), cluster.ErrUnknown)
		js, err := jetstream.New(n.Conn())
		wantError(t, err, nil)
		full := openStream(t, n, wire.Work).CachedInfo().Config
		full.MaxMsgs = 1
		_, err = js.UpdateStream(ctx, full)
		wantError(t, err, nil)
		start(t, n, "queued", flow{})
		err = jobs.Start(ctx, n, "x", cluster.Any(), flow{})
		if !errors.Is(err, cluster.ErrUnknown) || !errors.Is(err, cluster.ErrFull) || errors.Is(err, cluster.ErrNotDelivered) {
			t.Errorf("got %v, want ErrUnknown with ErrFull", err)
		}
	})
}
