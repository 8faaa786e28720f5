package dashboard

import (
	"context"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

func TestScheduleIsPausedAndResumed(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := startNode(t, func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error { return nil })
		})
		must(t, n.Schedule(t.Context(), "tenant:17", "@every 24h", job{}, cluster.SendTo(cluster.Key("ann"))))
		operator := client{t, Handler(n, Config{Authorize: allowAll})}
		viewer := client{t, Handler(n, Config{})}

		viewer.want(403, `POST schedules/pause {"name":"tenant:17"}`)
		operator.want(404, `POST schedules/pause {"name":"*"}`)
		operator.want(200, `POST schedules/pause {"name":"tenant:17"}`)
		operator.want(200, "GET schedules", `"to":"Key(\"ann\")"`, `"paused":true`, `"declared_by":"`+n.ID())
		viewer.want(200, "GET schedules", `"to":"Key",`)
		viewer.want(200, "GET owners", `"paused":true`)

		viewer.want(403, `POST schedules/resume {"name":"tenant:17"}`)
		operator.want(200, `POST schedules/resume {"name":"tenant:17"}`)
		operator.want(200, "GET schedules", `"next":"`)
	})
}

func TestHolderOfATaskIsFound(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := startNode(t, func(n *cluster.Node) {
			tasks := cluster.Spread(n, "scrape", func(ctx context.Context, _ string, _ cluster.Term) error {
				<-ctx.Done()
				return nil
			})
			must(t, tasks.Assign(map[string]string{"db:9100": "absent"}))
		})

		c := operatorOf(t, n)
		c.await("GET owners/task?spread=scrape&key=db:9100", `"node":"`+n.ID())
		c.want(200, "GET owners/task?spread=scrape&key=*", `"node":""`)
		c.want(400, "GET owners/task?spread=*&key=db:9100")
		c.want(400, "GET owners/task?spread=scrape")
		client{t, Handler(n, Config{})}.want(403, "GET owners/task?spread=scrape&key=db:9100")
	})
}
