//go:build second

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// This file uses jobs, state and topics, which the first release does not have.

func init() {
	features[2] = append(features[2], addStores)
	printPermissions = func() error {
		grants, err := cluster.Permissions(cluster.Config{Cluster: "shop"}, "accounts")
		if err == nil && extendGrants != nil {
			grants, err = extendGrants(grants)
		}
		fmt.Println(grants)
		return err
	}
}

// extendGrants adds what the features of later releases need.
var extendGrants func(cluster.Grants) (cluster.Grants, error)

type (
	order   struct{ Outcome string }
	deposit struct{ Amount int64 }
	post    struct{ Text string }
	account struct{ Balance int64 }
	// receipt is the result of a job. Its fields tell whether a holding node ran each step.
	receipt struct{ Charged, Shipped string }
)

func (order) Kind() string   { return "order" }
func (deposit) Kind() string { return "deposit" }
func (post) Kind() string    { return "post" }

type stores struct {
	*service
	phase string // "before" on a holding node, else "after"
}

func addStores(_ context.Context, node *service) error {
	s := stores{node, "after"}
	if s.spec.Hold {
		s.phase = "before"
	}
	jobs.Handle(s.Node, s.runOrder)
	cluster.Handle(s.Node, s.handleDeposit)
	s.on("fill", s.fill)
	s.on("verify", s.verify)
	s.on("share", s.share)
	return nil
}

func (s stores) runOrder(ctx context.Context, m *cluster.Msg[order]) (r receipt, err error) {
	step := func(context.Context) (string, error) { return s.phase, nil }
	if r.Charged, err = jobs.Step(ctx, "charge", step); err != nil {
		return r, err
	}
	switch {
	case m.Body.Outcome == "failed":
		return r, &cluster.HandlerError{Code: 409, Message: "sold out"}
	case m.Body.Outcome == "halfway" && s.spec.Hold:
		jobs.Progress(ctx, "charged")
		<-ctx.Done()
		return r, ctx.Err()
	}
	r.Shipped, err = jobs.Step(ctx, "ship", step)
	return r, err
}

// handleDeposit adds to a balance once per message. A holding node never acknowledges the message, so it is redelivered.
func (s stores) handleDeposit(ctx context.Context, m *cluster.Msg[deposit]) error {
	if err := s.add(ctx, "deposits", m.Body.Amount, state.By(m)); err != nil || !s.spec.Hold {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func (s stores) add(ctx context.Context, key string, amount int64, opts ...state.Option) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}
	_, err = accounts.Update(ctx, key, func(a *account) error { a.Balance += amount; return nil }, opts...)
	return err
}

// awaitBalance waits until a balance has reached at least the given amount.
func (s stores) awaitBalance(ctx context.Context, key string, amount int64) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}
	for change, err := range accounts.Watch(ctx) {
		if err != nil || change.Key == key && change.Value.Balance >= amount {
			return err
		}
	}
	return fmt.Errorf("wait for the balance of %s: %w", key, ctx.Err())
}

func (s stores) awaitJob(ctx context.Context, id string, ok func(jobs.Job) bool) error {
	for {
		if job, err := jobs.Get(ctx, s.Node, id); err != nil || ok(job) {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// fill leaves jobs in every state, values of every kind, and a topic. It runs on a holding node.
func (s stores) fill(ctx context.Context, _ string) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}
	ended := func(j jobs.Job) bool { return j.State.Ended() }
	return errors.Join(
		jobs.Start(ctx, s.Node, "done", cluster.Any(), order{"done"}),
		jobs.Start(ctx, s.Node, "failed", cluster.Any(), order{"failed"}),
		jobs.Start(ctx, s.Node, "halfway ü/1", cluster.Any(), order{"halfway"}),
		jobs.Start(ctx, s.Node, "canceled", cluster.Any(), order{"done"}, cluster.After(time.Hour)),
		jobs.Start(ctx, s.Node, "waiting", cluster.Any(), order{"done"}, cluster.After(time.Hour)),
		jobs.Cancel(ctx, s.Node, "canceled"),
		s.awaitJob(ctx, "done", ended),
		s.awaitJob(ctx, "failed", ended),
		s.awaitJob(ctx, "halfway ü/1", func(j jobs.Job) bool { return string(j.Progress) == `"charged"` }),

		s.add(ctx, "large ü/1", math.MaxInt64-1),
		s.add(ctx, "deleted", 1),
		accounts.Delete(ctx, "deleted"),
		s.Send(ctx, cluster.Key("account"), deposit{100}),
		s.Send(ctx, cluster.Key("account"), deposit{1000}),
		s.awaitBalance(ctx, "deposits", 100),

		s.Send(ctx, cluster.Topic("room.1"), post{"first"}),
		s.Send(ctx, cluster.Topic("room.2"), post{"elsewhere"}),
		s.Send(ctx, cluster.Topic("room.1"), post{"second"}),
	)
}

// verify checks and continues everything that fill has left, after the holding nodes have crashed.
func (s stores) verify(ctx context.Context, _ string) error {
	return errors.Join(s.verifyJobs(ctx), s.verifyState(ctx), s.verifyTopic(ctx))
}

func (s stores) verifyJobs(ctx context.Context) error {
	errs := []error{
		jobs.Start(ctx, s.Node, "done", cluster.Any(), order{"done"}), // A repeated Start changes nothing.
		s.expectResult(ctx, "done", receipt{"before", "before"}),
		s.expectResult(ctx, "halfway ü/1", receipt{"before", "after"}),
	}
	_, err := jobs.Result[receipt](ctx, s.Node, "failed")
	if failure, ok := errors.AsType[*cluster.HandlerError](err); !ok || failure.Code != 409 || failure.Message != "sold out" {
		errs = append(errs, fmt.Errorf("failed job: %w", err))
	}
	if _, err := jobs.Result[receipt](ctx, s.Node, "canceled"); !errors.Is(err, jobs.ErrCanceled) {
		errs = append(errs, fmt.Errorf("canceled job: %w", err))
	}
	if job, err := jobs.Get(ctx, s.Node, "waiting"); err != nil || job.State != jobs.Waiting || job.Kind != "order" {
		errs = append(errs, fmt.Errorf("waiting job: %+v, %w", job, err))
	}
	return errors.Join(append(errs, jobs.Cancel(ctx, s.Node, "waiting"))...)
}

func (s stores) expectResult(ctx context.Context, id string, want receipt) error {
	if got, err := jobs.Result[receipt](ctx, s.Node, id); err != nil || got != want {
		return fmt.Errorf("job %s: got %v, want %v: %w", id, got, want, err)
	}
	return nil
}

func (s stores) verifyState(ctx context.Context) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err := errors.Join(err, s.awaitBalance(ctx, "deposits", 1100), s.add(ctx, "large ü/1", 1)); err != nil {
		return err
	}
	// The first deposit was applied before the crash, so its redelivery must not count.
	want := map[string]account{"large ü/1": {math.MaxInt64}, "deposits": {1100}}
	got, err := accounts.All(ctx)
	delete(got, "bonus")                                                                              // failures.go checks it.
	maps.DeleteFunc(got, func(key string, _ account) bool { return strings.HasPrefix(key, "seat.") }) // See transactions.go.
	if err != nil || !maps.Equal(got, want) {
		return fmt.Errorf("state: got %v, want %v: %w", got, want, err)
	}
	return nil
}

func (s stores) verifyTopic(ctx context.Context) error {
	if err := s.Send(ctx, cluster.Topic("room.1"), post{"third"}); err != nil {
		return err
	}
	var got []string
	for m, err := range cluster.Read[post](ctx, s.Node, "room.1", cluster.Since(0)) {
		if err != nil {
			return err
		}
		got = append(got, m.Body.Text)
	}
	if want := []string{"first", "second", "third"}; !slices.Equal(got, want) {
		return fmt.Errorf("topic: got %v, want %v", got, want)
	}
	return nil
}

// share runs on two nodes concurrently. Each runs a job on the other, and both write to one value and one topic.
func (s stores) share(ctx context.Context, peer string) error {
	const writes = 10
	err := errors.Join(
		s.Wait(ctx, func(v cluster.View) bool { _, ok := v.Member(peer); return ok }),
		jobs.Start(ctx, s.Node, "for "+peer, cluster.To(peer), order{"done"}),
		s.expectResult(ctx, "for "+peer, receipt{"after", "after"}),
	)
	for range writes {
		err = errors.Join(err, s.add(ctx, "shared", 1), s.Send(ctx, cluster.Topic("shared"), post{s.ID()}))
	}
	if err != nil {
		return err
	}
	fromPeer := 0
	for m, err := range cluster.Follow[post](ctx, s.Node, "shared", cluster.Since(0)) {
		if err != nil {
			return err
		}
		if m.Body.Text == peer {
			if fromPeer++; fromPeer == writes {
				return s.awaitBalance(ctx, "shared", 2*writes)
			}
		}
	}
	return fmt.Errorf("follow: %w", ctx.Err())
}
