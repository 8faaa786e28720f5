//go:build long

package loss_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

const users = 8

type (
	checkout struct{ Order string }
	bought   struct{ Receipt, Parcel string }
)

func (checkout) Kind() string { return "checkout" }

// handleCheckouts handles a job that charges a card, fails now and then, works for a while, and ships a parcel.
func handleCheckouts(n *cluster.Node, s nodeSpec) {
	retry := cluster.RetryPolicy{Retries: cluster.Forever, Min: 100 * time.Millisecond, Max: time.Second}
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[checkout]) (b bought, err error) {
		if b.Receipt, err = s.runStep(ctx, m.ID, "charge", doNothing); err != nil {
			return b, err
		}
		jobs.Progress(ctx, "charged")
		if rand.IntN(10) == 0 {
			return b, errors.New("the mail server is busy")
		}
		work := time.Duration(rand.IntN(300)) * time.Millisecond
		if rand.IntN(20) == 0 {
			work *= 10
		}
		select {
		case <-time.After(work):
		case <-ctx.Done():
			return b, context.Cause(ctx)
		}
		b.Parcel, err = s.runStep(ctx, m.ID, "ship", doNothing)
		return b, err
	}, cluster.Retry(retry), cluster.Concurrency(32))
}

// startJobs starts, cancels and awaits jobs. Each must finish in the way that its user was told, with its steps' results.
func startJobs(ctx context.Context, w *world, active func() bool) (verify func()) {
	n := w.newClient("users", 0, (*cluster.Node).Join)
	told := make([][]tale, users)
	for i := range users {
		w.clients.Go(func() {
			for j := 0; active(); j++ {
				told[i] = append(told[i], use(ctx, w.t, n, fmt.Sprint("user-", i, "-job-", j)))
			}
		})
	}
	return func() {
		states, results := map[jobs.State]int{}, map[string]bought{}
		for _, a := range slices.Concat(told...) {
			j, got := a.check(ctx, w.t, n)
			if states[j.State]++; j.State == jobs.Done {
				results[a.id] = got
			}
		}
		w.logf("jobs: %v", states)
		for letter, err := range n.DeadLetters().List(ctx, "") {
			w.t.Errorf("a dead letter: %+v, %v", letter, err)
		}
		steps := readSteps(w)
		for id, got := range results {
			charge, ship := steps[step{id, "charge"}], steps[step{id, "ship"}]
			if !slices.Contains(charge, got.Receipt) || !slices.Contains(ship, got.Parcel) {
				natstest.Violationf(w.t, "job %s returned %v, but its steps returned %v and %v", id, got, charge, ship)
			}
		}
	}
}

// tale is what a user knows of a job.
type tale struct {
	id       string
	to       cluster.Target
	started  bool // for sure
	canceled bool // for sure
	tried    bool // to cancel it
	result   bought
}

// use starts a job, repeats that if it fails, and then cancels the job, waits for it or goes away.
func use(ctx context.Context, t *testing.T, n *cluster.Node, id string) tale {
	a := tale{id: id}
	to := cluster.Target(cluster.Any())
	if rand.IntN(3) == 0 {
		to = cluster.Key(fmt.Sprint("customer ", rand.IntN(20)))
	}
	a.to = to
	for range 10 {
		limited, cancel := context.WithTimeout(ctx, time.Duration(1+rand.IntN(5000))*time.Millisecond)
		err := jobs.Start(limited, n, id, to, checkout{id})
		cancel()
		if a.started = err == nil; a.started {
			break
		}
		if !errors.Is(err, cluster.ErrNotDelivered) && !errors.Is(err, cluster.ErrUnknown) {
			t.Errorf("%s: %v", id, err)
		}
	}
	time.Sleep(time.Duration(rand.IntN(100)) * time.Millisecond) // This spreads the calls over the life of a job.
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	switch rand.IntN(8) {
	case 0:
		err := jobs.Cancel(limited, n, id)
		a.canceled = err == nil
		a.tried = !errors.Is(err, jobs.ErrEnded) && !errors.Is(err, jobs.ErrNotFound)
	case 1, 2:
		if got, err := jobs.Result[bought](limited, n, id); err == nil {
			a.result = got
		} else if a.started && !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %v", id, err)
		}
	}
	return a
}

// check waits until the job has ended, and compares it with what its user knows.
func (a tale) check(ctx context.Context, t *testing.T, n *cluster.Node) (jobs.Job, bought) {
	t.Helper()
	// A Start that fails can leave a record without a message, which waits until Start is called again. A partition can
	// outlast all of a user's attempts.
	if !a.started {
		if _, err := jobs.Get(ctx, n, a.id); err == nil {
			if err := jobs.Start(ctx, n, a.id, a.to, checkout{a.id}); err != nil {
				t.Errorf("%s: %v", a.id, err)
			}
		}
	}
	got, err := jobs.Result[bought](ctx, n, a.id)
	if errors.Is(err, jobs.ErrNotFound) && !a.started {
		return jobs.Job{State: "refused"}, got
	}
	j, lost := jobs.Get(ctx, n, a.id)
	switch {
	case lost != nil || !j.State.Ended():
		natstest.Violationf(t, "%s: %v, %v, %+v", a.id, err, lost, j)
	case a.canceled && j.State != jobs.Canceled, !a.tried && j.State == jobs.Canceled, j.State == jobs.Failed:
		t.Errorf("%+v: %+v", a, j)
	case a.result != bought{} && a.result != got:
		t.Errorf("%+v: %+v", a, got)
	}
	return j, got
}
