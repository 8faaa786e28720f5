package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// joinWorker starts a node that runs h for each encode job and retries it quickly.
func joinWorker[R any](t *testing.T, h func(context.Context, *cluster.Msg[encode]) (R, error)) (*cluster.Node, *natstest.Transcript) {
	t.Helper()
	logs := &natstest.Transcript{}
	cfg := cluster.Config{Node: "n", Log: logs.WarnLogger()}
	return clustertest.New(t).Join(cfg, func(n *cluster.Node) {
		jobs.Handle(n, h, cluster.Retry(cluster.RetryPolicy{Retries: 2, Min: 10 * time.Millisecond}))
	}), logs
}

func runJob[R any](t *testing.T, n *cluster.Node, id string) (R, error) {
	t.Helper()
	start(t, n, id, encode{id})
	return jobs.Result[R](t.Context(), n, id)
}

func TestStepNameCannotBeReused(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		attempts := map[string]int{}
		n, _ := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (int, error) {
			attempts[m.ID]++
			for range 2 {
				if _, err := jobs.Step(ctx, "charge", func(context.Context) (int, error) { return 1, nil }); err != nil {
					return 0, err
				}
				if m.ID == "after a retry" && m.Attempt == 1 {
					return 0, errors.New("not yet")
				}
			}
			return 2, nil
		})
		for id, want := range map[string]int{"at once": 1, "after a retry": 2} {
			if _, err := runJob[int](t, n, id); err == nil || !strings.Contains(err.Error(), "its own name") || attempts[id] != want {
				t.Errorf("%s: %d attempts, %v", id, attempts[id], err)
			}
		}
	})
}

func TestFailedStepCanBeCalledAgain(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n, _ := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (int, error) {
			_, _ = jobs.Step(ctx, "charge", func(context.Context) (int, error) { return 0, errors.New("busy") })
			return jobs.Step(ctx, "charge", func(context.Context) (int, error) { return m.Attempt, nil })
		})
		if attempt, err := runJob[int](t, n, "x"); attempt != 1 || err != nil {
			t.Error(attempt, err)
		}
	})
}

// A step is not repeated if its context is canceled while it runs, or if its name is not valid UTF-8.
func TestSuccessfulStepIsStored(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		calls := 0
		n, _ := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (int, error) {
			for i := range 20 {
				ctx, cancel := context.WithCancel(ctx)
				_, err := jobs.Step(ctx, fmt.Sprint("caf\xe9", i), func(context.Context) (int, error) { cancel(); calls++; return i, nil })
				if cancel(); err != nil {
					return 0, err
				}
			}
			if m.Attempt == 1 {
				return 0, errors.New("not yet")
			}
			return m.Attempt, nil
		})
		if attempt, err := runJob[int](t, n, "x"); attempt != 2 || calls != 20 || err != nil {
			t.Errorf("attempt %d, %d calls, %v", attempt, calls, err)
		}
	})
}

// A result that can never be stored fails the job in its first attempt, even if the handler does not wrap the error.
func TestUnstorableResultFailsOnce(t *testing.T) {
	natstest.Heavy(t)
	var deep any
	for range 10_000 {
		deep = []any{deep}
	}
	values := map[string]any{
		"NaN": math.NaN(), "Latin-1": "caf\xe9", "unexported": struct{ cents int }{1}, "deep": deep, "large": strings.Repeat("x", 2<<20),
	}
	natstest.Bubble(t, func(t *testing.T) {
		calls := map[string]int{}
		n, _ := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (any, error) {
			where, name, _ := strings.Cut(m.ID, " ")
			produce := func(context.Context) (any, error) { calls[m.ID]++; return values[name], nil }
			if where == "result" {
				return produce(ctx)
			}
			if _, err := jobs.Step(ctx, "send", produce); err != nil {
				return nil, errors.New("the newsletter failed")
			}
			return nil, nil
		})
		for name := range values {
			for _, id := range []string{"step " + name, "result " + name} {
				_, err := runJob[any](t, n, id)
				if _, failed := errors.AsType[*cluster.HandlerError](err); !failed || calls[id] != 1 {
					t.Errorf("%s: %d calls, %v", id, calls[id], err)
				}
			}
		}
	})
}

func TestLargeNumbersSurviveStepsAndResults(t *testing.T) {
	const id int64 = 1<<62 + 1
	natstest.Bubble(t, func(t *testing.T) {
		n, _ := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (any, error) {
			v, err := jobs.Step(ctx, "create", func(context.Context) (any, error) { return id, nil })
			if err == nil && m.Attempt == 1 {
				err = errors.New("not yet")
			}
			return v, err
		})
		if got, err := runJob[any](t, n, "x"); got != id || err != nil {
			t.Error(got, err)
		}
	})
}

func TestUnstorableProgressDoesNotFailTheJob(t *testing.T) {
	natstest.Heavy(t)
	values := map[string]any{"large": strings.Repeat("x", 2<<20), "large with the result": strings.Repeat("x", 600<<10), "NaN": math.NaN()}
	natstest.Bubble(t, func(t *testing.T) {
		n, logs := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (string, error) {
			jobs.Progress(ctx, values[m.ID])
			return strings.Repeat("x", 600<<10), nil
		})
		for id := range values {
			if _, err := runJob[string](t, n, id); err != nil {
				t.Errorf("%s: %v", id, err)
			}
		}
		if got := logs.Count("progress cannot be stored"); got != len(values) {
			t.Errorf("%d warnings", got)
		}
	})
}

func TestRetryAfterOverridesARejection(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n, _ := joinWorker(t, func(_ context.Context, m *cluster.Msg[encode]) (int, error) {
			if m.Attempt == 1 || m.ID == "always" {
				return 0, cluster.RetryAfter(0, &cluster.HandlerError{Code: http.StatusTooManyRequests, Message: "slow down"})
			}
			return m.Attempt, nil
		})
		if attempt, err := runJob[int](t, n, "once"); attempt != 2 || err != nil {
			t.Error(attempt, err)
		}
		_, _ = runJob[int](t, n, "always")
		is(t, n, "always", "failed 3 slow down (500)")
	})
}
