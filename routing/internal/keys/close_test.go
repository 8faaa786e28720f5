package keys

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// Close does not wait for a server that hangs.
func TestCloseWhileNATSHangs(t *testing.T) {
	proxy := natstest.NewProxy(t, natstest.Start(t).URL())
	var none *members.View
	view := none.Next([]members.Member{{ID: "n", Kinds: []string{"k"}, Mail: "wait"}}, true)
	dispatches := make(chan struct{}, msgstore.Partitions)
	k, err := New(natstest.Dial(t, proxy.URL()), Config{
		Cluster: "test", Queue: &queue.Queue{Store: &msgstore.Store{}}, Node: "n", Log: slog.New(slog.DiscardHandler),
		View: func() *members.View { return view },
		Lock: func(ctx context.Context, _ string, do func(context.Context, dispatch.Term) error) error {
			dispatches <- struct{}{}
			return do(ctx, term{ctx, 1})
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	proxy.Hold()
	k.Start(t.Context())
	for range msgstore.Partitions {
		<-dispatches
	}
	begin := time.Now()
	k.Close()
	if took := time.Since(begin); took > requestTimeout/2 {
		natstest.Latef(t, "Close took %v", took)
	}
}
