package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestOperatorWithGeneratedPermissions(t *testing.T) {
	natstest.Slow(t)
	grants, err := cluster.Permissions(cluster.Config{Cluster: "shop"})
	noError(t, err)
	servers := natstest.StartCluster(t, 3, natstest.ConfigText(
		fmt.Sprintf("no_auth_user: admin\nauthorization { users: [{user: admin, password: a}, {user: node, password: n, %s}] }", grants)))
	dial := func() *nats.Conn { return natstest.Dial(t, servers.URL(), nats.UserInfo("node", "n")) }
	ctx, l := t.Context(), &queueLab{T: t, operator: startNode(t, dial(), cluster.Config{}, nil)}
	l.queued = l.operator.Queued()
	startNode(t, dial(), cluster.Config{Node: "w"}, func(n *cluster.Node) { cluster.Handle(n, l.handle, cluster.PerLane(nil)) })
	natstest.Eventually(t, "the operator sees the worker", func() bool { return len(l.operator.Members()) == 1 })

	noError(t, l.operator.PauseKind(ctx, "chore"))
	spam := cluster.Header("Spam", "1")
	for i, to := range []cluster.Target{cluster.Any(), cluster.Lane("a"), cluster.Key("k"), cluster.To("w")} {
		l.send(to, numbered(fmt.Sprint("spam", i, "-"), 20), spam)
		l.send(to, fmt.Sprint("keep", i))
	}
	l.send(cluster.Any(), numbered("spam", 20), spam, cluster.After(time.Hour))
	l.send(cluster.Any(), "later", cluster.After(time.Hour))
	natstest.Eventually(t, "the returned messages are back", func() bool { return len(l.find(cluster.QueuedFilter{})) == 105 })
	l.expectDropped(cluster.QueuedFilter{Header: map[string]string{"Spam": "1"}}, 100)
	noError(t, l.queued.RunNow(ctx, l.ref("later")))
	_, err = l.operator.Streams().Update(ctx, "dead", cluster.StreamLimits{MaxAge: time.Hour})
	noError(t, err)
	_, err = l.operator.Streams().List(ctx)
	noError(t, err)
	noError(t, l.operator.ResumeKind(ctx, "chore"))
	natstest.Eventually(t, "the rest runs", func() bool { l.mu.Lock(); defer l.mu.Unlock(); return len(l.done) >= 5 })
	l.expectDone("keep0 keep1 keep2 keep3 later")
	noError(t, l.operator.Conn().LastError()) // A permission violation would show here.
}
