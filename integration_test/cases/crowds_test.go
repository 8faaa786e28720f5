package cases_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// join starts a node on its own connection. setup may be nil.
func join(t *testing.T, srv *natstest.Mem, setup func(*cluster.Node)) *cluster.Node {
	t.Helper()
	n, err := cluster.New(srv.Dial(t), cluster.Config{Cluster: "c"})
	check(t, err)
	if setup != nil {
		setup(n)
	}
	check(t, n.Join(t.Context()))
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// countRequests returns a function that reports how many messages were sent to the subjects since its previous call.
func countRequests(t *testing.T, srv *natstest.Mem, subjects ...string) func() int {
	t.Helper()
	var count atomic.Int64
	nc := srv.Dial(t)
	for _, subject := range subjects {
		_, err := nc.Subscribe(subject, func(*nats.Msg) { count.Add(1) })
		check(t, err)
	}
	check(t, nc.Flush())
	return func() int {
		synctest.Wait()
		return int(count.Swap(0))
	}
}

// readsOf returns the subjects of all requests that read a stream.
func readsOf(stream string) []string {
	return []string{"$JS.API.STREAM.INFO." + stream, "$JS.API.STREAM.MSG.GET." + stream, "$JS.API.DIRECT.GET." + stream}
}

// startCrowd calls f in n goroutines at the same moment, and returns a function that waits for them.
func startCrowd(n int, f func(i int)) (wait func()) {
	var crowd sync.WaitGroup
	start := make(chan struct{})
	for i := range n {
		crowd.Go(func() {
			<-start
			f(i)
		})
	}
	synctest.Wait()
	close(start)
	return crowd.Wait
}

func atMost(t *testing.T, what string, got, limit int) {
	t.Helper()
	t.Logf("%s: %d", what, got)
	if got > limit {
		t.Errorf("%s: %d, want at most %d", what, got, limit)
	}
}
