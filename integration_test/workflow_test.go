package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// review is a job that returns the value of its signal, or "slept" after sleeping for Sleep.
type review struct{ Sleep time.Duration }

func (review) Kind() string { return "review" }

func joinReviewer(t *testing.T, nc *nats.Conn, noProvision bool) *cluster.Node {
	t.Helper()
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "orders-1", NoProvision: noProvision})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[review]) (string, error) {
		if m.Body.Sleep != 0 {
			return "slept", jobs.Sleep(ctx, "pause", m.Body.Sleep)
		}
		return jobs.AwaitSignal[string](ctx, "verdict", time.Hour)
	})
	if err := n.Join(bounded(t)); err != nil {
		t.Fatal(err)
	}
	return n
}

// startReview starts a job and waits until its status contains text.
func startReview(t *testing.T, n *cluster.Node, id string, m review, text string) {
	t.Helper()
	if err := jobs.Start(bounded(t), n, id, cluster.Any(), m); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "job "+id+" shows "+text, func() bool {
		j, _ := jobs.Get(t.Context(), n, id)
		return strings.Contains(string(j.Result)+j.Error+j.WaitsFor, text)
	})
}

func finishReview(t *testing.T, n *cluster.Node, id string) {
	t.Helper()
	if err := jobs.Signal(bounded(t), n, id, "verdict", "good"); err != nil {
		t.Fatal(err)
	}
	if got, err := jobs.Result[string](bounded(t), n, id); got != "good" || err != nil {
		t.Errorf("job %s returned %q, %v", id, got, err)
	}
}

// The test needs fake time, because a node looks a stream up if a direct get is slow, which is a violation too.
func TestPermissionsAndProvisioningForWaits(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, testPermissionsAndProvisioningForWaits)
}

func testPermissionsAndProvisioningForWaits(t *testing.T) {
	current := grants(t, cluster.Config{Cluster: "shop", Node: "orders-1", NoProvision: true})
	restricted := current
	restricted.Publish = slices.DeleteFunc(slices.Clone(current.Publish), func(s string) bool {
		return strings.Contains(s, "WAITS") && !strings.Contains(s, "DIRECT.GET") // Join requires that one.
	})
	srv := natstest.Memory(t, func(o *server.Options) {
		err := o.ProcessConfigString(fmt.Sprintf("authorization { users: [\n{user: operator, password: pw}\n"+
			"{user: restricted, password: pw, %s}\n{user: current, password: pw, %s}\n] }", restricted, current))
		if err != nil {
			t.Fatal(err)
		}
		o.JetStreamMaxStore = 1 << 40
	})
	if err := srv.Server.GlobalAccount().UpdateJetStreamLimits(nil); err != nil { // The documented streams are on disk.
		t.Fatal(err)
	}

	var violation atomic.Pointer[error]
	noteViolation := nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if strings.Contains(err.Error(), "WAITS") {
			violation.Store(&err)
		}
	})
	dial := func(user string) *nats.Conn {
		return srv.Dial(t, nats.UserInfo(user, "pw"), nats.CustomInboxPrefix("_INBOX_orders-1"), noteViolation)
	}
	operator := dial("operator")
	addStreams(t, operator)
	if _, err := operator.RequestWithContext(bounded(t), "$JS.API.STREAM.DELETE.catga_shop_WAITS", nil); err != nil {
		t.Fatal(err)
	}

	n := joinReviewer(t, dial("restricted"), true)
	startReview(t, n, "no wait", review{-1}, "slept")
	synctest.Wait()
	if err := violation.Load(); err != nil {
		t.Errorf("the missing permissions cause a violation although no job waits: %v", *err)
	}
	startReview(t, n, "denied", review{}, "$JS.API.STREAM.INFO.catga_shop_WAITS")
	if synctest.Wait(); violation.Load() == nil {
		t.Error("a job that waits causes no violation")
	}
	if err := n.Leave(bounded(t)); err != nil {
		t.Fatal(err)
	}

	n = joinReviewer(t, dial("current"), true)
	startReview(t, n, "missing", review{}, "catga_shop_WAITS: create it")
	addStreams(t, operator)
	startReview(t, n, "works", review{}, "signal verdict")
	for _, id := range []string{"works", "missing", "denied"} {
		finishReview(t, n, id)
	}
}

func TestSuspendedJobsSurviveABackup(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	startServer := func() *embedded.Server {
		srv, err := embedded.Start(bounded(t), embedded.Config{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = srv.Close() })
		return srv
	}
	first, dir := startServer(), t.TempDir()
	n := joinReviewer(t, first.Conn(), false)
	startReview(t, n, "waits", review{}, "signal verdict")
	startReview(t, n, "sleeps", review{3 * time.Second}, "sle") // On a slow machine, it may have slept already.
	if err := n.Leave(bounded(t)); err != nil {
		t.Fatal(err)
	}
	if err := admin.Backup(bounded(t), first, dir); err != nil {
		t.Fatal(err)
	}
	second := startServer()
	if err := admin.Restore(bounded(t), second, dir); err != nil {
		t.Fatal(err)
	}
	n = joinReviewer(t, second.Conn(), false)
	finishReview(t, n, "waits")
	if got, err := jobs.Result[string](bounded(t), n, "sleeps"); got != "slept" || err != nil {
		t.Errorf("the sleeping job returned %q, %v", got, err)
	}
}
