package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestRepeatedStartsOfSeparateProcesses(t *testing.T) {
	t.Parallel()
	srv := natstest.Start(t, natstest.ConfigText(`authorization { users: [
		{user: admin, password: pw}
		{user: sender, password: pw, permissions: {publish: {deny: [
			"$JS.API.DIRECT.GET.catga_shop_WORK", "$JS.API.STREAM.MSG.GET.catga_shop_WORK"
		]}}}
	] }`))
	connect := func(user string, enter func(*cluster.Node, context.Context) error) *cluster.Node {
		nc := natstest.Dial(t, srv.URL(), nats.UserInfo(user, "pw"))
		n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Sends: []cluster.Message{encode{}}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		wantError(t, enter(n, t.Context()), nil)
		return n
	}

	items := make([]jobs.BatchItem, 200)
	for i := range items {
		items[i] = jobs.BatchItem{ID: fmt.Sprint("job", i), Message: encode{}}
	}
	wantError(t, jobs.StartBatch(t.Context(), connect("admin", (*cluster.Node).Join), items), nil)
	time.Sleep(1100 * time.Millisecond) // A younger job cannot have been through a restart.

	t.Run("a new process does not search", func(t *testing.T) {
		n := connect("admin", (*cluster.Node).Observe)
		wantError(t, jobs.StartBatch(t.Context(), n, items), nil)
		if got := n.Conn().Stats().InMsgs / uint64(len(items)); got > maxRepliesPerRepeat {
			t.Errorf("a repeated start receives %d messages, want at most %d", got, maxRepliesPerRepeat)
		}
	})

	t.Run("a sender needs no permission to read the queue", func(t *testing.T) {
		n := connect("sender", (*cluster.Node).Observe)
		start(t, n, "job0", encode{})
		srv.Stop(t)
		srv.Restart(t)
		natstest.Eventually(t, "the reconnect", func() bool { return n.Conn().Stats().Reconnects > 0 && n.Conn().IsConnected() })

		start(t, n, "job0", encode{})
		if err := n.Conn().LastError(); errors.Is(err, nats.ErrPermissionViolation) {
			t.Errorf("got %v, want no violation", err)
		}
	})
}
