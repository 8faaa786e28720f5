package patterns_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/jobs"
)

type Reindex struct {
	Shop    string
	Version int
}

func (Reindex) Kind() string { return "search.reindex" }

// startUnique derives the ID of a job from its kind and arguments. Concurrent callers then share one job, and can all
// wait for its result. To free the ID as soon as the job has ended, add jobs.Reusable.
func startUnique(ctx context.Context, node *cluster.Node, m cluster.Message) (id string, err error) {
	args, err := json.Marshal(m)
	if err != nil {
		return "", err
	}
	id = fmt.Sprintf("%s %x", m.Kind(), sha256.Sum256(args))
	return id, jobs.Start(ctx, node, id, cluster.Any(), m)
}

// debounce runs the handler once the calls have stopped for 30 seconds. Let the handler read the current data instead
// of relying on the body. If runs must not overlap, use jobs.Coalesce.
func debounce(ctx context.Context, node *cluster.Node, m Reindex) error {
	return node.Send(ctx, cluster.Any(), m, cluster.Unique("reindex "+m.Shop), cluster.After(30*time.Second))
}

// firstPerWindow runs on the first call of each window, which must not exceed the job's retention.
func firstPerWindow(ctx context.Context, node *cluster.Node, m Reindex, window time.Duration) error {
	start := time.Now().Truncate(window)
	id := fmt.Sprintf("reindex %s %d", m.Shop, start.Unix())
	err := jobs.Start(ctx, node, id, cluster.Any(), m)
	if errors.Is(err, cluster.ErrDuplicate) { // The first call of this window had another body.
		return nil
	}
	return err
}

// lastPerMinute runs at the end of each minute in which there was a call, with the latest body.
func lastPerMinute(ctx context.Context, node *cluster.Node, m Reindex) error {
	end := time.Now().Truncate(time.Minute).Add(time.Minute)
	id := fmt.Sprintf("reindex %s %d", m.Shop, end.Unix())
	return node.Send(ctx, cluster.Any(), m, cluster.Unique(id), cluster.At(end))
}

func handleAsJob(node *cluster.Node) {
	jobs.Handle(node, func(context.Context, *cluster.Msg[Reindex]) (int, error) { return 0, nil })
}

func handleAsMessage(node *cluster.Node) {
	cluster.Handle(node, func(context.Context, *cluster.Msg[Reindex]) error { return nil })
}

// step sends a message, lets time pass, and lists all versions that must have been handled by then.
type step struct {
	send    Reindex
	sleep   time.Duration
	handled []int
}

// runSteps runs the steps in fake time, which starts on the hour.
func runSteps(
	t *testing.T, register func(*cluster.Node), send func(context.Context, *cluster.Node, Reindex) error, steps ...step,
) {
	t.Helper()
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		node := c.Node("search-1", register)
		for i, s := range steps {
			if err := send(t.Context(), node, s.send); err != nil {
				t.Fatal(err)
			}
			time.Sleep(s.sleep) // Delays and deduplication windows must elapse.
			c.Settle()
			var got []int
			for _, run := range clustertest.Handled[Reindex](c) {
				got = append(got, run.Body.Version)
			}
			slices.Sort(got)
			if !slices.Equal(got, s.handled) {
				t.Fatalf("after step %d, handled versions %v, want %v", i, got, s.handled)
			}
		}
	})
}

func TestUniquenessByArguments(t *testing.T) {
	start := func(ctx context.Context, node *cluster.Node, m Reindex) error {
		_, err := startUnique(ctx, node, m)
		return err
	}
	runSteps(t, handleAsJob, start,
		step{Reindex{"a", 1}, 3 * time.Minute, []int{1}}, // longer than the window of cluster.Unique
		step{Reindex{"a", 1}, 0, []int{1}},
		step{Reindex{"a", 2}, 0, []int{1, 2}},
	)
}

func TestDebouncing(t *testing.T) {
	runSteps(t, handleAsMessage, debounce,
		step{Reindex{"a", 1}, 20 * time.Second, nil},
		step{Reindex{"a", 2}, 20 * time.Second, nil},
		step{Reindex{"b", 3}, 15 * time.Second, []int{2}},
		step{Reindex{"a", 4}, 35 * time.Second, []int{2, 3, 4}},
	)
}

func TestFirstPerWindow(t *testing.T) {
	start := func(ctx context.Context, node *cluster.Node, m Reindex) error {
		return firstPerWindow(ctx, node, m, 5*time.Minute)
	}
	runSteps(t, handleAsJob, start,
		step{Reindex{"a", 1}, 3 * time.Minute, []int{1}},
		step{Reindex{"a", 2}, 0, []int{1}},
		step{Reindex{"b", 3}, 3 * time.Minute, []int{1, 3}},
		step{Reindex{"a", 4}, 0, []int{1, 3, 4}},
	)
}

func TestLastPerWindow(t *testing.T) {
	runSteps(t, handleAsMessage, lastPerMinute,
		step{Reindex{"a", 1}, 40 * time.Second, nil},
		step{Reindex{"a", 2}, 25 * time.Second, []int{2}},
		step{Reindex{"a", 3}, time.Minute, []int{2, 3}},
	)
}
