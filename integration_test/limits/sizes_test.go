//go:build long

package limits_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// createEveryStream joins a cluster, and uses the features and three stores concurrently.
func (l *lab) createEveryStream(cfg cluster.Config) (map[string]int64, error) {
	n := must(cluster.New(natstest.Dial(l, l.url), cfg))
	defer n.Close()
	cluster.Handle(n, func(context.Context, *cluster.Msg[limited]) error { return nil }, cluster.PerLane(nil))
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[order]) (bool, error) {
		return true, jobs.Sleep(ctx, "pause", time.Second)
	})
	ctx, cancel := context.WithTimeout(l.Context(), 2*time.Minute)
	defer cancel()
	if err := n.Join(ctx); err != nil {
		return nil, err
	}

	uses := []func() error{
		func() error { return n.Publish(ctx, announced{}) },
		func() error { return n.Send(ctx, cluster.Topic("news"), item{}) },
		func() error {
			if err := jobs.Start(ctx, n, n.ID(), cluster.To(n.ID()), order{}); err != nil {
				return err
			}
			_, err := jobs.Result[bool](ctx, n, n.ID())
			return err
		},
	}
	for _, name := range stores {
		uses = append(uses, func() error {
			_, err := state.Open[int](ctx, n, name)
			return err
		})
	}

	errs := make([]error, len(uses))
	var all sync.WaitGroup
	for i, use := range uses {
		all.Go(func() { errs[i] = use() })
	}
	all.Wait()
	return readSizes(ctx, n), errors.Join(errs...)
}

// A cluster of servers accepts more than it has for a moment, so a successful creation does not prove that the streams fit.
func TestNodesThatStartTogetherLeaveStorageFree(t *testing.T) {
	const limit = 512 << 20
	onOneAndThree(t, "jetstream { max_file_store: 512MB }", func(l *lab) {
		var all sync.WaitGroup
		for i := range 3 {
			all.Go(func() {
				if _, err := l.createEveryStream(cluster.Config{Cluster: "shop", Node: fmt.Sprint("n", i)}); err != nil {
					l.Error(err)
				}
			})
		}
		all.Wait()

		var reserved int64
		for info := range l.jetStream().ListStreams(l.ctx()).Info() {
			reserved += info.Config.MaxBytes
			if info.Config.MaxBytes < limit/64 {
				l.Errorf("%s has %d bytes, want at least %d", info.Config.Name, info.Config.MaxBytes, limit/64)
			}
		}
		if reserved > limit*2/3 { // The four streams that cannot grow take up to two fifths.
			l.Errorf("the streams reserve %d bytes, want at most two thirds of %d", reserved, limit)
		}
	})
}

func TestThreeClustersShareAServer(t *testing.T) {
	onOneAndThree(t, "jetstream { max_file_store: 10GB }", func(l *lab) {
		for _, name := range []string{"prod", "staging", "test"} {
			sizes, err := l.createEveryStream(cluster.Config{Cluster: name})
			l.must(err)
			l.Log(name, sizes)
		}
	})
}

func TestFirstStreamsLeaveSpaceForAConfiguredStore(t *testing.T) {
	const size = 1500 << 20
	onOneAndThree(t, "jetstream { max_file_store: 2GB }", func(l *lab) {
		streams := map[string]cluster.StreamLimits{"state.stock": {MaxBytes: size}}
		sizes, err := l.createEveryStream(cluster.Config{Cluster: "shop", Streams: streams})
		if err != nil || sizes["state.stock"] != size {
			l.Errorf("got the sizes %v and the error %v, want %d bytes for the store", sizes, err, size)
		}
	})
}
