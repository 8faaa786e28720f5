package patterns_test

// A query needs only jobs.Progress in the workflow and jobs.Get in the caller, and a single decision needs only jobs.Signal.
// This recipe is for updates that the workflow accepts or refuses. Each update is a small job of its own.

import (
	"context"
	"errors"
	"math"
	"net/http"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/jobs"
)

// Reserve is the update. Its ID makes it idempotent.
type Reserve struct {
	ID, Workflow string
	Items        int
}

func (Reserve) Kind() string { return "stock.reserve" }

// Reservation is the answer. It includes the new state, because a query right after the update can still show the old one.
type Reservation struct {
	Accepted bool
	Left     int
}

var errWorkflowEnded = &cluster.HandlerError{Code: http.StatusGone, Message: "the workflow has ended"}

// askWorkflow sends an update and waits for its answer.
func askWorkflow(ctx context.Context, node *cluster.Node, r Reserve) (Reservation, error) {
	if err := jobs.Start(ctx, node, r.ID, cluster.Any(), r); err != nil {
		return Reservation{}, err
	}
	return jobs.Result[Reservation](ctx, node, r.ID)
}

// relayUpdate is the handler of the update's job.
func relayUpdate(ctx context.Context, node *cluster.Node, r Reserve) (answer Reservation, err error) {
	err = jobs.Do(ctx, "push", func(ctx context.Context) error {
		return jobs.Push(ctx, node, r.Workflow, "update", r, cluster.Unique(r.ID))
	})
	if isGone(err) {
		return answer, errWorkflowEnded
	}
	if err != nil {
		return answer, err
	}

	// The workflow can end without reading the update.
	chosen, err := jobs.AwaitAny(ctx, "reply", math.MaxInt64, jobs.OnSignal("answer", &answer), jobs.OnJob(r.Workflow))
	if err == nil && chosen == 1 {
		return answer, errWorkflowEnded
	}
	return answer, err
}

// answerUpdate is a step of the workflow.
func answerUpdate(ctx context.Context, node *cluster.Node, r Reserve, answer Reservation) error {
	return jobs.Do(ctx, "answer "+r.ID, func(ctx context.Context) error {
		err := jobs.Signal(ctx, node, r.ID, "answer", answer)
		if isGone(err) { // The update was canceled.
			return nil
		}
		return err
	})
}

func isGone(err error) bool { return errors.Is(err, jobs.ErrEnded) || errors.Is(err, jobs.ErrNotFound) }

// Stock is a workflow that takes reservations until nothing is left.
type Stock struct{ Left int }

func (Stock) Kind() string { return "stock.keep" }

func keepStock(ctx context.Context, node *cluster.Node, s Stock) error {
	jobs.Progress(ctx, s)
	if s.Left == 0 {
		return jobs.Sleep(ctx, "close", 5*time.Second)
	}

	var r Reserve
	if _, err := jobs.AwaitAny(ctx, "next", math.MaxInt64, jobs.OnPush("update", &r)); err != nil {
		return err
	}

	accepted := r.Items <= s.Left
	if accepted {
		s.Left -= r.Items
	}
	if err := answerUpdate(ctx, node, r, Reservation{accepted, s.Left}); err != nil {
		return err
	}
	return jobs.Continue(ctx, s)
}

func TestAskAWorkflow(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := clustertest.New(t)
		node := c.Node("a", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[Reserve]) (Reservation, error) {
				return relayUpdate(ctx, n, m.Body)
			})
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[Stock]) (int, error) { return 0, keepStock(ctx, n, m.Body) })
		})
		if err := jobs.Start(ctx, node, "books", cluster.Any(), Stock{10}); err != nil {
			t.Fatal(err)
		}
		ask := func(id string, items int, want Reservation) {
			t.Helper()
			if got, err := askWorkflow(ctx, node, Reserve{id, "books", items}); err != nil || got != want {
				t.Fatalf("askWorkflow(%s) = %+v, %v, want %+v", id, got, err, want)
			}
		}

		ask("first", 3, Reservation{true, 7})
		ask("first", 3, Reservation{true, 7})
		ask("greedy", 8, Reservation{false, 7})
		c.Settle()
		if job, err := jobs.Get(ctx, node, "books"); err != nil || string(job.Progress) != `{"Left":7}` {
			t.Errorf("the query returns %s, %v, want 7 left", job.Progress, err)
		}

		ask("last", 7, Reservation{true, 0})
		for _, id := range []string{"unread", "late"} {
			if _, err := askWorkflow(ctx, node, Reserve{id, "books", 1}); cluster.HTTPStatus(err) != http.StatusGone {
				t.Errorf("askWorkflow(%s) = %v, want %v", id, err, errWorkflowEnded)
			}
		}
	})
}
