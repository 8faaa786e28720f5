package dashboard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestReadShowsNoCustomerData(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		ctx := t.Context()
		n := startNode(t, func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[export]) (int, error) {
				return 0, cluster.Permanent(errors.New("secret-error"))
			})
			cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[job]) error {
				<-ctx.Done()
				return ctx.Err()
			})
			cluster.Lead(n, "billing", func(ctx context.Context, _ cluster.Term) error {
				<-ctx.Done()
				return nil
			})
		})
		go func() {
			_ = n.Lock(ctx, "secret-lock", func(ctx context.Context, _ cluster.Term) error {
				<-ctx.Done()
				return nil
			})
		}()
		must(t,
			jobs.Start(ctx, n, "secret-job", cluster.Key("secret-key"), export{}),
			n.Schedule(ctx, "secret-schedule", "@every 1s", job{}, cluster.SkipIfBusy()),
			n.Send(ctx, cluster.Lane("secret-lane"), job{}, cluster.ID("secret-id"), cluster.After(time.Hour)),
		)

		operator, viewer := operatorOf(t, n), client{t, Handler(n, Config{})}
		operator.await("GET dead?group=kind:export", "secret-job")
		operator.await("GET owners", `"secret-lock"`, `"secret-schedule"`, `"catga.`)
		viewer.await("GET state", "acquired billing", "acquired a lock")
		viewer.want(200, "GET owners", `"name":"billing"`)
		letters := fetch[struct{ Letters []Letter }](viewer, "GET dead?group=kind:export").Letters
		letter := fmt.Sprint("dead/", letters[0].Seq)
		for _, route := range []string{
			"state", "history", "doctor", "nodes/" + n.ID(), "kinds/export", "kinds/job", "paused", "owners", "schedules", "groups",
			"streams", "dead", "dead?group=kind:export", letter, "jobs", "jobs/count", "queued", "queued/count",
		} {
			if body := viewer.want(200, "GET "+route); strings.Contains(body, "secret") {
				t.Errorf("GET %s shows customer data: %s", route, body)
			}
		}

		s, err := Inspect(n).State(ctx)
		must(t, err)
		s.RevealCustomerData()
		if !slices.ContainsFunc(s.Events, func(e Event) bool { return e.Text == "acquired secret-lock" }) {
			t.Errorf("the revealed events are %+v, want the name of the lock", s.Events)
		}
	})
}
