package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

var errDeclined = errors.New("declined")

type bankError struct{ Code int }

func (e *bankError) Error() string { return fmt.Sprint("the bank says ", e.Code) }

// flakySteps runs steps that fail the given number of times, and journals each execution.
type flakySteps struct {
	journal
	failures map[string]int
}

func (s *flakySteps) run(ctx context.Context, name string) error {
	_, err := jobs.Step(ctx, name, func(context.Context) (bool, error) {
		s.add(name)
		if s.failures[name]--; s.failures[name] >= 0 {
			return false, fmt.Errorf("%s: %w (%w)", name, errDeclined, &bankError{51})
		}
		return true, nil
	})
	return err
}

// pay falls back to the wallet only for the error that it expects.
func (s *flakySteps) pay(ctx context.Context) error {
	err := s.run(ctx, "card")
	if bank, ok := errors.AsType[*bankError](err); ok && bank.Code == 51 && errors.Is(err, errDeclined) {
		return s.run(ctx, "wallet")
	}
	return err
}

func TestLaterRunsSeeTheFailuresThatTheHandlerHasDealtWith(t *testing.T) {
	natstest.Heavy(t)
	items := []string{"a", "b", "c", "d"}
	for name, c := range map[string]struct {
		failures map[string]int
		handle   func(ctx context.Context, s *flakySteps, run int32) error
		want     []string
	}{
		"fallback, then a sleep": {map[string]int{"card": 1}, func(ctx context.Context, s *flakySteps, _ int32) error {
			return errors.Join(s.pay(ctx), jobs.Sleep(ctx, "cool off", time.Second))
		}, []string{"card", "wallet"}},
		"fallback, then a step fails": {map[string]int{"card": 1, "mail": 3}, func(ctx context.Context, s *flakySteps, _ int32) error {
			return errors.Join(s.pay(ctx), s.run(ctx, "mail"))
		}, []string{"card", "wallet", "mail", "mail", "mail", "mail"}},
		"fallback, then a step fails to the last": {map[string]int{"card": 1, "mail": 3}, func(ctx context.Context, s *flakySteps, _ int32) error {
			if err := s.pay(ctx); err != nil || s.run(ctx, "mail") == nil {
				return err
			}
			return errors.New("cannot notify the customer")
		}, []string{"card", "wallet", "mail", "mail", "mail", "mail"}},
		"fallback from TryStep, then other errors to the last": {map[string]int{}, func(ctx context.Context, s *flakySteps, run int32) error {
			_, err := jobs.TryStep(ctx, "card", cluster.RetryPolicy{}, func(context.Context) (bool, error) {
				s.add("card")
				return false, cluster.Permanent(errDeclined)
			})
			if errors.Is(err, jobs.ErrStepFailed) {
				err = s.run(ctx, "wallet")
			}
			if err != nil || run > 3 {
				return err
			}
			return errors.New("oops")
		}, []string{"card", "wallet"}},
		"fallback, then another error": {map[string]int{"card": 1}, func(ctx context.Context, s *flakySteps, run int32) error {
			if err := s.pay(ctx); err != nil || run > 2 {
				return err
			}
			return errors.New("oops")
		}, []string{"card", "wallet"}},
		"fallback, then polling": {map[string]int{"card": 1}, func(ctx context.Context, s *flakySteps, run int32) error {
			if err := s.pay(ctx); err != nil || run > 4 {
				return err
			}
			return cluster.Snooze(time.Second)
		}, []string{"card", "wallet"}},
		"fallback after three tries": {map[string]int{"card": 3}, func(ctx context.Context, s *flakySteps, _ int32) error {
			_, _ = s.run(ctx, "card"), s.run(ctx, "card")
			return errors.Join(s.pay(ctx), jobs.Sleep(ctx, "cool off", time.Second))
		}, []string{"card", "card", "card", "wallet"}},
		"retry with a durable sleep": {map[string]int{"card": 2}, func(ctx context.Context, s *flakySteps, _ int32) error {
			for i := 0; s.run(ctx, "card") != nil; i++ {
				if err := jobs.Sleep(ctx, fmt.Sprint("backoff ", i), time.Second); err != nil {
					return err
				}
			}
			return nil
		}, []string{"card", "card", "card"}},
		"loop that returns all errors": {map[string]int{"a": 1, "c": 1}, func(ctx context.Context, s *flakySteps, _ int32) (err error) {
			for _, item := range items {
				err = errors.Join(err, s.run(ctx, item))
			}
			return err
		}, []string{"a", "b", "c", "d", "a", "c"}},
		"loop that returns the last error": {map[string]int{"a": 1, "c": 1}, func(ctx context.Context, s *flakySteps, run int32) (last error) {
			for _, item := range items {
				if err := s.run(ctx, item); err != nil {
					last = errors.New("last: " + err.Error())
				}
			}
			return last
		}, []string{"a", "b", "c", "d", "a", "c"}},
		"loop that returns a summary": {map[string]int{"a": 1, "c": 1}, func(ctx context.Context, s *flakySteps, _ int32) (summary error) {
			for _, item := range items {
				if s.run(ctx, item) != nil {
					summary = errors.New("some items have failed")
				}
			}
			return summary
		}, []string{"a", "b", "c", "d", "a", "c"}},
		"a sleep that was skipped": {map[string]int{"a": 1}, func(ctx context.Context, s *flakySteps, run int32) error {
			if err := jobs.Sleep(ctx, "skipped", time.Duration(run-1)*day); err != nil {
				return err
			}
			return s.run(ctx, "a")
		}, []string{"a", "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var runs atomic.Int32
				s := &flakySteps{failures: c.failures}
				n := clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
					return true, c.handle(ctx, s, runs.Add(1))
				}, cluster.Retry(cluster.RetryPolicy{Retries: 3, Max: time.Second})))
				startFlows(t, n, cluster.Any(), "x")
				time.Sleep(10 * time.Second)
				wantFlow(t, n, "x", jobs.Done, "true")
				s.want(t, c.want...)
			})
		})
	}
}

func TestFirstRunGetsTheResultAsItIsStored(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var seen journal
		n := clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			v, err := jobs.Step(ctx, "a", func(context.Context) (map[string]any, error) { return map[string]any{"n": 7}, nil })
			seen.add(fmt.Sprintf("%T %v", v["n"], err))
			return true, jobs.Sleep(ctx, "wait", time.Second)
		}))
		startFlows(t, n, cluster.Any(), "x")
		time.Sleep(3 * time.Second)
		seen.want(t, "float64 <nil>", "float64 <nil>")
	})
}

func TestMissingJobStaysMissingForLaterRuns(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		var seen journal
		n := clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, id string) (bool, error) {
			if id == "late" {
				return true, nil
			}
			seen.add(fmt.Sprint(errors.Is(jobs.AwaitJobs(ctx, "late"), jobs.ErrNotFound)))
			return true, jobs.Sleep(ctx, "wait", 5*time.Second)
		}))
		startFlows(t, n, cluster.Any(), "x")
		time.Sleep(time.Second)
		startFlows(t, n, cluster.Any(), "late")
		time.Sleep(10 * time.Second)
		seen.want(t, "true", "true")
	})
}
