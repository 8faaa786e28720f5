//go:build long

package faults_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// Two nodes answer calls. The NATS server of one of them dies while this node works
// on ten calls, and the answers are lost. Ten more requests are lost on their way
// to it. The node itself is fine and reconnects. All calls are idempotent, so all
// get their answers.
func TestAnswersAreLostWithAServer(t *testing.T) {
	t.Parallel()
	url := memory(t)
	var arrived atomic.Int32
	other := join(t, url, "other", func(context.Context, *cluster.Msg[job]) error {
		arrived.Add(1)
		return nil
	})
	proxy := natstest.NewProxy(t, url)
	finish := make(chan struct{})
	unlucky := join(t, proxy.URL(), "unlucky", func(context.Context, *cluster.Msg[job]) error {
		arrived.Add(1)
		<-finish
		return nil
	})
	caller := join(t, url, "caller", nil)
	awaitAll(t, caller, other, unlucky)

	const n, wait = 20, 10 * time.Second // half of the calls go to each node
	var failed atomic.Int32
	var calls sync.WaitGroup
	call := func() {
		for range n {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), wait)
				defer cancel()
				if _, err := cluster.Call(ctx, caller, cluster.Any(), job{}, cluster.Idempotent()); err != nil {
					failed.Add(1)
				}
			})
		}
	}
	call()
	await(t, "the first requests have arrived", func() bool { return arrived.Load() == n })
	proxy.Hold()
	call()
	close(finish)
	pass(200 * time.Millisecond) // the answers and the other requests are on their way
	proxy.Drop()
	proxy.Release()
	calls.Wait()
	if failed.Load() > 0 {
		t.Errorf("%d of %d calls had no answer after %v", failed.Load(), 2*n, wait)
	}
}
