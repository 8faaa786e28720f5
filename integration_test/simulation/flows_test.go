package simulation

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

// timedOut is the winner of a wait of AwaitAny that no case has won.
const timedOut = "timeout"

// awaitAny starts the children of an act, and then waits repeatedly for them, both signals and both queues.
func (w *world) awaitAny(ctx context.Context, r *run, name string, a program.Act) (outcome, error) {
	var value int
	labels := []string{"signal a", "push p", "signal b", "push q"}
	cases := []jobs.Case{jobs.OnSignal("a", &value), jobs.OnPush("p", &value), jobs.OnSignal("b", &value), jobs.OnPush("q", &value)}
	var children []string
	if len(a.Children) > 0 {
		var err error
		if children, err = w.startChildren(ctx, r, name, a.Children); err != nil {
			return "", err
		}
	}
	for _, id := range children {
		labels = append(labels, "job "+id)
		cases = append(cases, jobs.OnJob(id))
	}
	for round := range a.Times {
		wait := fmt.Sprint(name, ".", round)
		value = 0
		w.recordMark(mark{run: r, what: anyBegins, name: wait, timeout: a.For, children: children})
		i, err := jobs.AwaitAny(ctx, wait, a.For.Std(), cases...)
		winner := timedOut
		switch {
		case err == nil:
			winner = labels[i]
		case errors.Is(err, jobs.ErrNotFound):
			w.recordMark(mark{run: r, what: childNotFound, name: err.Error()})
			return permanent, err
		case !errors.Is(err, jobs.ErrTimeout):
			return "", err
		}
		w.recordMark(mark{run: r, what: anyEnds, name: wait, timeout: a.For, winner: winner, value: value})
	}
	return "", nil
}

// tryStep runs a step whose first attempts fail, and continues if it gives up. Each failure has its own number, and the
// history shows the stored one as a negative result of the step.
func (w *world) tryStep(ctx context.Context, r *run, name string, a program.Act) error {
	w.recordMark(mark{run: r, what: waitBegins, name: name, timeout: 2 * a.For}) // The backoff has jitter.
	policy := cluster.RetryPolicy{Retries: program.TryRetries, Min: a.For.Std(), Max: a.For.Std()}
	value, err := jobs.TryStep(ctx, name, policy, func(ctx context.Context) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		w.recordMark(mark{run: r, what: stepExecutes, name: name})
		value := w.drawUnique()
		if !w.countAct(r, name, a) {
			return value, nil
		}
		w.recordMark(mark{run: r, what: tryFails, name: name, value: value, timeout: a.For})
		return 0, fmt.Errorf("%w %d", errScripted, -value)
	})
	if errors.Is(err, jobs.ErrStepFailed) {
		_, number, _ := strings.Cut(err.Error(), errScripted.Error()+" ")
		value, err = strconv.Atoi(number)
	}
	if err == nil {
		w.recordMark(mark{run: r, what: stepReturns, name: name, value: value})
	}
	return err
}

// reachUndo registers an undo whose first attempts fail.
func (w *world) reachUndo(ctx context.Context, r *run, name string, a program.Act) {
	position, _ := strconv.Atoi(name) // The name of an act is its index.
	jobs.Undo(ctx, name, func(ctx context.Context) error {
		w.recordMark(mark{run: r, what: undoBegins, name: name, value: position, timeout: a.For})
		err := work(ctx, a.For)
		<-r.process.link.Thawed()
		if err != nil {
			return err
		}
		if w.countAct(r, name, a) {
			w.recordMark(mark{run: r, what: undoFails, name: name, value: position})
			return errScripted
		}
		w.recordMark(mark{run: r, what: undoSucceeds, name: name, value: position})
		return nil
	})
	w.recordMark(mark{run: r, what: undoReached, name: name, value: position})
}

// classifyRun finds out whether the handler of a job with undos runs forward, or only to reach them.
func (w *world) classifyRun(ctx context.Context, r *run) error {
	j, err := jobs.Get(ctx, r.process.node, r.messageID)
	if err != nil {
		return fmt.Errorf("cannot tell whether the job is undoing: %v", err) //nolint:errorlint // Its code must not reject the job.
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	r.isReplay = j.Undoing
	return nil
}

// cleanupTime is how long a handler with a cleanup takes to return after its job is canceled.
const cleanupTime = 2 * second

func cleanUp(ctx context.Context) {
	if errors.Is(context.Cause(ctx), jobs.ErrCanceled) {
		sleep(cleanupTime)
	}
}
