//go:build fifth

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// This file uses Continue, PushOrStart, ReplaceFailed, SkipUndo, large inputs and weights.

func init() { features[5] = append(features[5], addBaskets) }

// basket is a job that continues after each pushed item, until it gets the item "end".
type basket struct{ Items, Padding string }

func (basket) Kind() string { return "basket" }
func (basket) KeepInput()   {}

// padding makes an input too large for the job's record.
var padding = strings.Repeat("x", 50_000)

type baskets struct{ sagas }

func addBaskets(_ context.Context, node *service) error {
	s := baskets{sagas{newWorkflows(node)}}
	jobs.Handle(s.Node, runBasket, cluster.SharedLimit("database", 20), cluster.Weight(3))
	s.on("fill", s.suspend)
	s.on("verify", func(ctx context.Context, _ string) error { return s.resume(ctx, " before") })
	s.on("suspend", s.suspend)
	s.on("resume", s.resume)
	s.on("idle", func(context.Context, string) error { return s.Pause("basket") })
	s.on("work", func(context.Context, string) error { return s.Resume("basket") })
	return nil
}

func runBasket(ctx context.Context, m *cluster.Msg[basket]) (trail, error) {
	var item string
	if _, err := jobs.AwaitAny(ctx, "next", never, jobs.OnPush("item", &item)); err != nil {
		return trail{}, err
	}
	switch item {
	case "end":
		return trail{Value: fmt.Sprint(m.Body.Items, len(m.Body.Padding))}, nil
	case "poison":
		return trail{}, cluster.Permanent(errors.New("unknown item"))
	}
	return trail{}, jobs.Continue(ctx, basket{m.Body.Items + item, m.Body.Padding})
}

func (s baskets) pushItems(ctx context.Context, id string, input basket, items ...string) (err error) {
	for _, item := range items {
		err = errors.Join(err, jobs.PushOrStart(ctx, s.Node, id, "item", item, cluster.Any(), input))
	}
	return err
}

// suspend leaves jobs that continue only when resume is called. Their IDs begin with prefix.
func (s baskets) suspend(ctx context.Context, prefix string) error {
	id := prefix + "basket "
	hasContinued := func(j jobs.Detail) bool { return j.Continuations == 2 && isSuspended(j) }
	return errors.Join(
		s.pushItems(ctx, id+"small", basket{}, "a", "b"),
		s.pushItems(ctx, id+"large", basket{Padding: padding}, "a", "b"),
		s.pushItems(ctx, id+"failed", basket{}, "a", "poison"),
		jobs.Start(ctx, s.Node, id+"undo", cluster.Any(), saga{"dead undo"}),
		s.awaitAll(ctx, id, hasContinued, "small", "large"),
		s.awaitAll(ctx, id, isDead, "failed", "undo"),
	)
}

// resume finishes the jobs of suspend. Its argument is like that of workflows.resume.
func (s baskets) resume(ctx context.Context, argument string) error {
	prefix, _, _ := strings.Cut(argument, " ")
	id := prefix + "basket "
	if input, err := jobs.Input[basket](ctx, s.Node, id+"large"); input != (basket{"ab", padding}) {
		return fmt.Errorf("large input: got the items %q and %d bytes: %w", input.Items, len(input.Padding), err)
	}
	err := errors.Join(
		s.pushItems(ctx, id+"small", basket{}, "c", "end"),
		s.pushItems(ctx, id+"large", basket{}, "c", "end"),
		jobs.Start(ctx, s.Node, id+"failed", cluster.Any(), basket{Items: "new"}, jobs.ReplaceFailed()),
		s.pushItems(ctx, id+"failed", basket{}, "end"),
		jobs.SkipUndo(ctx, s.Node, id+"undo", "cancel hotel"),
	)
	if err != nil {
		return err
	}
	return errors.Join(
		s.expectValue(ctx, id+"small", "abc0"),
		s.expectValue(ctx, id+"large", "abc50000"),
		s.expectValue(ctx, id+"failed", "new0"),
		s.await(ctx, id+"undo", func(j jobs.Detail) bool { return j.State.Ended() && !j.Undoing }),
	)
}
