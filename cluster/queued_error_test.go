package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

type conversion struct{}

func (conversion) Kind() string { return "conversion" }

func TestMessageThatIsSetAsideKeepsItsLastError(t *testing.T) {
	natstest.Heavy(t)
	for _, path := range []string{"work", "mailbox", "key", "lane", "event"} {
		t.Run(path, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				fail := func(_ context.Context, m *cluster.Msg[conversion]) error {
					return cluster.RetryAfter(time.Duration(m.Attempt-1)*time.Hour, fmt.Errorf("no rate for € in attempt %d", m.Attempt))
				}
				ctx, c := t.Context(), clustertest.New(t)
				c.Node("worker", func(n *cluster.Node) {
					switch path {
					case "event":
						cluster.Subscribe(n, "billing", fail)
					case "lane":
						cluster.Handle(n, fail, cluster.RateLimit(100, time.Second))
					default:
						cluster.Handle(n, fail)
					}
				})
				n := c.Node("operator", nil)
				targets := map[string]cluster.Target{
					"work": cluster.Any(), "mailbox": cluster.To("worker"), "key": cluster.Key("k"), "lane": cluster.Lane("l"),
				}
				var err error
				kind := "conversion"
				if to, ok := targets[path]; ok {
					err = n.Send(ctx, to, conversion{})
				} else {
					kind = "billing.on.conversion"
					err = n.Publish(ctx, conversion{})
				}
				time.Sleep(5 * time.Second)
				for m, failure := range n.Queued().Find(ctx, cluster.QueuedFilter{Kind: kind}) {
					err = errors.Join(err, failure, n.Queued().DeadLetter(ctx, m.Ref))
				}
				var reason strings.Builder
				for l, failure := range n.DeadLetters().List(ctx, kind) {
					reason.WriteString(l.Reason)
					err = errors.Join(err, failure)
				}
				if !strings.HasSuffix(reason.String(), "after this error: no rate for € in attempt 2") || err != nil {
					t.Errorf("the reason is %q: %v", &reason, err)
				}
			})
		})
	}
}
