package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// expectedErrors are the results of the operations that are meant to fail.
var expectedErrors = map[string]func(error) bool{
	"refusal":     isSoldOut,
	"saga":        isSoldOut,
	"misspelling": func(err error) bool { return errors.Is(err, cluster.ErrNoHandler) },
	"missing-job": func(err error) bool { return errors.Is(err, jobs.ErrNotFound) },
	"missing-key": func(err error) bool { return errors.Is(err, state.ErrNotFound) },
}

// varyingNames matches the ID of an operation, and the node that happens to handle it.
var varyingNames = regexp.MustCompile(`round\d+|shop-\d`)

func isSoldOut(err error) bool {
	rejection, ok := errors.AsType[*cluster.HandlerError](err)
	return ok && rejection.Code == errSoldOut.Code
}

func (s *service) isOwn(id string) bool {
	_, ok := s.ownIDs.Load(id)
	return ok
}

// perform runs operations concurrently. It reports each failure and retries, so that every week does the same work.
func (s *service) perform(ctx context.Context, id string, operations []string) error {
	s.ownIDs.Store(id, true)

	failures := make([]error, len(operations))
	var running sync.WaitGroup
	for i, operation := range operations {
		running.Go(func() {
			failures[i] = poll(ctx, func() error { return s.tryAndReport(ctx, operation, id) })
		})
	}
	running.Wait()
	return errors.Join(failures...)
}

func (s *service) tryAndReport(ctx context.Context, operation, id string) error {
	result, err := s.try(withOperation(ctx, operation), operation, id)
	outcome := varyingNames.ReplaceAllString(fmt.Sprintf("%v, %v", result, err), "*")

	isExpected, isMeantToFail := expectedErrors[operation]
	hasFailedAsMeant := isMeantToFail && isExpected(err)
	if err == nil || hasFailedAsMeant {
		report(event{Operation: operation, Text: "result " + outcome})
		return nil
	}

	report(event{Operation: operation, Text: "error " + err.Error()})
	return err
}

func (s *service) try(ctx context.Context, operation, id string) (result any, err error) {
	name := operation + "-" + id
	unique := cluster.Unique(name)

	switch operation {
	case "queue":
		return nil, s.node.Send(ctx, cluster.Any(), queued{id}, unique)
	case "key":
		return nil, s.node.Send(ctx, cluster.Key(s.chooseAccount(id)), keyed{id}, unique)
	case "lane":
		return nil, s.node.Send(ctx, cluster.Lane(id), laned{id}, unique)
	case "delay":
		return nil, s.node.Send(ctx, cluster.Any(), delayed{id}, unique, cluster.After(100*time.Millisecond))
	case "retry":
		return nil, s.node.Send(ctx, cluster.Any(), flaky{id}, unique)
	case "poison":
		return nil, s.node.Send(ctx, cluster.Any(), poison{id}, unique)
	case "hold":
		return nil, s.node.Send(ctx, cluster.To(s.node.ID()), held{id}, unique)
	case "broadcast":
		return nil, s.node.Send(ctx, cluster.All(), broadcast{id}, unique)
	case "topic":
		return nil, s.node.Send(ctx, cluster.Topic(topic), said{id}, unique)
	case "misspelling":
		return nil, s.node.Send(ctx, cluster.Any(), cluster.Raw{Name: "unheard"})
	case "event":
		return nil, s.node.Publish(ctx, paid{id}, unique)
	case "schedule":
		return nil, s.node.Schedule(ctx, name, "@at "+time.Now().UTC().Format(time.RFC3339), tick{id})
	case "call":
		if s.IsCompared { // Its calls must outlast a crash.
			return cluster.Call(ctx, s.node, cluster.Any(), call{id}, cluster.Idempotent())
		}
		return cluster.Call(ctx, s.node, cluster.Any(), call{id})
	case "owner-call":
		owner, _ := s.node.View().Owner(question{}.Kind(), id)
		return cluster.Call(ctx, s.node, cluster.To(owner.ID), question{id})
	case "topic-read":
		return nil, s.readTopic(ctx)
	case "visit":
		// If requests shared a key, an update whose reply is late would rightly fail with an unknown outcome.
		return s.accounts.Update(ctx, "visitor-"+id, increment)
	case "refusal":
		return cluster.Call(ctx, s.node, cluster.Any(), refusal{id}, cluster.Pick(cluster.PickFunc(s.pickSelf)))
	case "gather":
		return s.countAnswers(ctx, id)
	case "job":
		return s.runJob(ctx, name, job{id})
	case "saga":
		return s.runJob(ctx, name, saga{id})
	case "missing-job":
		_, err := jobs.Get(ctx, s.node, name)
		return nil, err
	case "missing-key":
		return s.accounts.Get(ctx, name)
	case "balance":
		return s.accounts.Get(ctx, "balance")
	case "state":
		return s.accounts.Update(ctx, id, func(value *int) error {
			*value = 1
			return nil
		})
	case "lock":
		return nil, s.node.Lock(ctx, "inventory", func(ctx context.Context, term cluster.Term) error {
			reportHook(ctx, "Lock: held: %t", term.Held())
			return nil
		})
	}
	panic("unknown operation " + operation)
}

// chooseAccount spreads the deposits over ten keys, except that the comparison follows one balance.
func (s *service) chooseAccount(id string) string {
	if s.IsCompared {
		return "balance"
	}
	return "account-" + id[len(id)-1:]
}

func (s *service) readTopic(ctx context.Context) (failures error) {
	for _, err := range cluster.Read[said](ctx, s.node, topic, cluster.Last(20)) {
		failures = errors.Join(failures, err)
	}
	return failures
}

func (s *service) pickSelf(kind string, _ []cluster.Member) string {
	report(event{Operation: kind, Text: "hook Pick"})
	return s.node.ID()
}

func (s *service) countAnswers(ctx context.Context, id string) (count int, failures error) {
	for _, err := range cluster.Gather(ctx, s.node, cluster.All(), question{id}) {
		count++
		failures = errors.Join(failures, err)
	}
	return count, failures
}

func (s *service) runJob(ctx context.Context, id string, input cluster.Message) (string, error) {
	if err := jobs.Start(ctx, s.node, id, cluster.Any(), input); err != nil {
		return "", err
	}
	return jobs.Result[string](ctx, s.node, id)
}
