//go:build fourth

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// This file uses undos, AwaitAny, Push, TryStep, batches of jobs, stored inputs and shared limits.

func init() { features[4] = append(features[4], addSagas) }

// saga is a job with two steps that have undos. It then stops in the way that Stop names.
type saga struct{ Stop string }

func (saga) Kind() string { return "saga" }

// batchSize is how many jobs of a batch have not run when the other version takes over.
const batchSize = 20

type sagas struct{ workflows }

func addSagas(_ context.Context, node *service) error {
	s := sagas{newWorkflows(node)}
	jobs.Handle(s.Node, s.runSaga, cluster.SharedLimit("database", 20), cluster.ClusterLimit(30))
	s.on("fill", s.suspend)
	s.on("fill", s.fill)
	s.on("verify", func(ctx context.Context, _ string) error { return s.resume(ctx, " before") })
	s.on("verify", func(ctx context.Context, _ string) error { return s.expectUndone(ctx, "running undo", "before", 1) })
	s.on("suspend", s.suspend)
	s.on("resume", s.resume)
	s.on("idle", func(context.Context, string) error { return s.Pause("saga") })
	s.on("work", func(context.Context, string) error { return s.Resume("saga") })
	return nil
}

func (s sagas) runSaga(ctx context.Context, m *cluster.Msg[saga]) (trail, error) {
	var result trail
	for _, name := range []string{"hotel", "flight"} {
		author, err := jobs.Step(ctx, name, func(context.Context) (string, error) { return s.author, nil })
		if err != nil {
			return result, err
		}
		result.Authors = append(result.Authors, author)
		jobs.Undo(ctx, "cancel "+name, func(ctx context.Context) error { return s.undo(ctx, m, name, author) })
	}
	value, err := s.stop(ctx, m, result.Authors[0] == s.author)
	return trail{Authors: append(result.Authors, s.author, s.author), Value: value}, err
}

// undo reports to the job's topic that it has run. The last undo can get stuck where the steps have run.
func (s sagas) undo(ctx context.Context, m *cluster.Msg[saga], step, author string) error {
	if step == "hotel" && author == s.author {
		switch m.Body.Stop {
		case "dead undo":
			return cluster.Permanent(errors.New("broken"))
		case "retrying undo":
			return cluster.RetryAfter(never, errors.New("busy"))
		case "running undo":
			err := s.Send(ctx, cluster.Topic("undoing"), post{m.ID})
			<-ctx.Done()
			return errors.Join(err, context.Cause(ctx))
		}
	}
	return s.Send(ctx, cluster.Topic("undos of "+m.ID), post{describeUndo(step, author, author == s.author)})
}

func describeUndo(step, author string, byAuthor bool) string {
	return fmt.Sprintf("%s of %s (by its author: %t)", step, author, byAuthor)
}

func (s sagas) stop(ctx context.Context, m *cluster.Msg[saga], began bool) (string, error) {
	declined := cluster.Permanent(errors.New("declined"))
	switch m.Body.Stop {
	case "":
		return "", nil
	case "pushes":
		return receivePushes(ctx)
	case "child":
		if err := s.start(ctx, m.ID+"/waits", flow{Stop: "signal"}); err != nil {
			return "", err
		}
		index, err := jobs.AwaitAny(ctx, "child", never, jobs.OnSignal("go", new(string)), jobs.OnJob(m.ID+"/waits"))
		return fmt.Sprint(index), err
	case "tries":
		return trySteps(ctx, began)
	case "canceled", "declined":
		if _, err := jobs.AwaitAny(ctx, "payment", never, jobs.OnSignal("go", new(string))); err != nil {
			return "", err
		}
	}
	return "", declined
}

// receivePushes receives one value, waits for a signal, and receives two more.
func receivePushes(ctx context.Context) (string, error) {
	values := make([]string, 4)
	for i := range values {
		next := jobs.OnPush("item", &values[i])
		if i == 1 {
			next = jobs.OnSignal("go", &values[i])
		}
		if _, err := jobs.AwaitAny(ctx, fmt.Sprint("round ", i), never, next); err != nil {
			return "", err
		}
	}
	return strings.Join(values, " "), nil
}

// trySteps has one step that has failed for good, and one that is in its backoff. Both fail only where the job began.
func trySteps(ctx context.Context, began bool) (string, error) {
	try := func(name string, failure error) (string, error) {
		return jobs.TryStep(ctx, name, cluster.RetryPolicy{}, func(context.Context) (string, error) {
			if began {
				return "", failure
			}
			return name, nil
		})
	}
	if value, err := try("card", cluster.Permanent(errors.New("declined"))); !errors.Is(err, jobs.ErrStepFailed) {
		return value, err
	}
	return try("invoice", cluster.RetryAfter(never, errors.New("busy")))
}

// newBatch returns the sagas of suspend.
func newBatch(prefix string) (batch []jobs.BatchItem) {
	for _, stop := range []string{"pushes", "child", "tries", "canceled", "declined", "dead undo", "retrying undo"} {
		batch = append(batch, jobs.BatchItem{ID: prefix + "saga " + stop, Message: saga{stop}})
	}
	for i := range batchSize {
		batch = append(batch, jobs.BatchItem{
			ID:      fmt.Sprint(prefix, "saga ", i),
			Message: saga{},
			Options: []cluster.SendOption{cluster.After(never)},
		})
	}
	return batch
}

func (s sagas) push(ctx context.Context, prefix, value string) error {
	return jobs.Push(ctx, s.Node, prefix+"saga pushes", "item", value, cluster.Unique(value))
}

// suspend leaves sagas that continue only when resume is called. Their IDs begin with prefix.
func (s sagas) suspend(ctx context.Context, prefix string) error {
	id := prefix + "saga "
	return errors.Join(
		jobs.StartBatch(ctx, s.Node, newBatch(prefix), jobs.Label("batch", "of"+prefix)),
		s.push(ctx, prefix, "received"),
		s.push(ctx, prefix, "stored"),
		s.await(ctx, id+"pushes", func(j jobs.Detail) bool { return j.WaitsFor == "any round 1" }),
		s.awaitAll(ctx, id, isSuspended, "child", "child/waits", "tries", "canceled", "declined"),
		s.await(ctx, id+"dead undo", isDead),
		awaitBackoff(ctx, s.service, cluster.QueuedFilter{ID: id + "retrying undo"}),
	)
}

// fill leaves a saga in the middle of an undo, which only a holding node can do.
func (s sagas) fill(ctx context.Context, _ string) error {
	if err := jobs.Start(ctx, s.Node, "running undo", cluster.Any(), saga{"running undo"}); err != nil {
		return err
	}
	_, err := s.readTopic(ctx, "undoing", 1)
	return err
}

// resume finishes the sagas of suspend. Its argument is like that of workflows.resume.
func (s sagas) resume(ctx context.Context, argument string) error {
	prefix, author, _ := strings.Cut(argument, " ")
	id := prefix + "saga "
	signal := func(name string) error { return jobs.Signal(ctx, s.Node, id+name, "go", "go") }
	err := errors.Join(
		s.inspect(ctx, prefix),
		s.push(ctx, prefix, "stored"), // This is a duplicate.
		s.push(ctx, prefix, "new"),
		signal("pushes"), signal("child/waits"), signal("declined"),
		jobs.Cancel(ctx, s.Node, id+"canceled"),
		jobs.Retry(ctx, s.Node, id+"tries"),
		jobs.RetryWithChildren(ctx, s.Node, id+"dead undo"),
		jobs.Retry(ctx, s.Node, id+"retrying undo"),
	)
	if err != nil {
		return err
	}
	for i := range batchSize {
		err = errors.Join(err, jobs.Retry(ctx, s.Node, fmt.Sprint(id, i)))
	}
	for i := range batchSize {
		err = errors.Join(err, s.expectValue(ctx, fmt.Sprint(id, i), ""))
	}
	return errors.Join(err,
		s.expectResumed(ctx, id+"pushes", author, "received go stored new"),
		s.expectResumed(ctx, id+"child", author, "1"),
		s.expectResumed(ctx, id+"tries", author, "invoice"),
		s.expectUndone(ctx, id+"canceled", author, 0),
		s.expectUndone(ctx, id+"declined", author, 0),
		s.expectUndone(ctx, id+"dead undo", author, 1),
		s.expectUndone(ctx, id+"retrying undo", author, 1),
	)
}

// inspect reads what suspend has stored, and changes nothing.
func (s sagas) inspect(ctx context.Context, prefix string) error {
	var errs []error
	id := prefix + "saga "
	batch := newBatch(prefix)
	if err := jobs.StartBatch(ctx, s.Node, batch, jobs.FailIfExists()); !errors.Is(err, cluster.ErrDuplicate) {
		errs = append(errs, fmt.Errorf("the same batch again: %w", err))
	}
	counts, err := jobs.Count(ctx, s.Node, jobs.Filter{Kind: "saga", Labels: map[string]string{"batch": "of" + prefix}})
	if err != nil || counts.States[jobs.Waiting] != len(batch)-1 || counts.States[jobs.Failed] != 1 {
		errs = append(errs, fmt.Errorf("counts of the batch: %+v, %w", counts, err))
	}
	if input, err := jobs.Input[saga](ctx, s.Node, id+"tries"); err != nil || input.Stop != "tries" {
		errs = append(errs, fmt.Errorf("input: %+v, %w", input, err))
	}
	if family, err := jobs.Family(ctx, s.Node, id+"child"); err != nil || len(family) != 2 {
		errs = append(errs, fmt.Errorf("family: %+v, %w", family, err))
	}
	job, err := jobs.Inspect(ctx, s.Node, id+"declined")
	if err != nil || len(job.Undos) != 2 || !slices.Equal(job.Cases, []string{"signal go"}) || job.Shapes["go"] == "" {
		errs = append(errs, fmt.Errorf("suspended saga: %+v, %w", job, err))
	}
	return errors.Join(errs...)
}

// expectUndone checks that the undos of a saga have run once each and newest first, with the stored results of its
// steps. early is how many of them the author of those steps had finished.
func (s sagas) expectUndone(ctx context.Context, id, author string, early int) error {
	if err := s.await(ctx, id, func(j jobs.Detail) bool { return j.State.Ended() && !j.Undoing }); err != nil {
		return fmt.Errorf("%w: %s", err, s.describe(ctx, id))
	}
	want := []string{describeUndo("flight", author, early > 0), describeUndo("hotel", author, early > 1)}
	got, err := s.readTopic(ctx, "undos of "+id, len(want))
	if err != nil || !slices.Equal(got, want) {
		return fmt.Errorf("undos of %s: got %q, want %q: %w", id, got, want, err)
	}
	return nil
}

// readTopic waits for the first n posts of a topic.
func (s sagas) readTopic(ctx context.Context, topic string, n int) (texts []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for m, err := range cluster.Follow[post](ctx, s.Node, topic, cluster.Since(0)) {
		if err != nil {
			return texts, err
		}
		texts = append(texts, m.Body.Text)
		if len(texts) == n {
			break
		}
	}
	return texts, ctx.Err()
}
