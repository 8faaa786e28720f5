package integration_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMessagesThatFailTogetherAreRetriedApart(t *testing.T) {
	for name, target := range map[string]func(int) cluster.Target{
		"work queue": func(int) cluster.Target { return cluster.Any() },
		"keyed":      func(i int) cluster.Target { return cluster.Key(strconv.Itoa(i)) },
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				n, err := cluster.New(natstest.Memory(t).Dial(t), cluster.Config{Cluster: "c", Node: "n", MaxBytes: 8 << 20})
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = n.Close() }()
				const count = 20
				retried := make(chan time.Duration, count)
				cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
					if m.Attempt == 1 {
						return errors.New("no luck")
					}
					retried <- time.Since(m.Sent)
					return nil
				}, cluster.Retry(cluster.RetryPolicy{Min: 20 * time.Second}))
				if err := n.Join(t.Context()); err != nil {
					t.Fatal(err)
				}
				for i := range count {
					if err := n.Send(t.Context(), target(i), note{}); err != nil {
						t.Fatal(err)
					}
				}
				var delays []time.Duration
				for range count {
					delays = append(delays, <-retried)
				}
				first, last := slices.Min(delays), slices.Max(delays)
				if first < 20*time.Second || last > 28*time.Second || last-first < 3*time.Second {
					t.Errorf("retries after %v to %v, want 20 s to 25 s", first, last)
				}
			})
		})
	}
}
