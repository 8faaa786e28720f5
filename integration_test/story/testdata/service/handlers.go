package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

type body struct{ ID string }

// Each kind has the name of the operation that sends it.
type (
	queued    body
	keyed     body
	laned     body
	delayed   body
	flaky     body
	poison    body
	held      body
	broadcast body
	call      body
	refusal   body
	question  body
	paid      body
	said      body
	job       body
	saga      body
	tick      body
	oldTick   body
	upload    body
	video     body
	row       body
)

func (queued) Kind() string    { return "queue" }
func (keyed) Kind() string     { return "key" }
func (laned) Kind() string     { return "lane" }
func (delayed) Kind() string   { return "delay" }
func (flaky) Kind() string     { return "retry" }
func (poison) Kind() string    { return "poison" }
func (held) Kind() string      { return "hold" }
func (broadcast) Kind() string { return "broadcast" }
func (call) Kind() string      { return "call" }
func (refusal) Kind() string   { return "refusal" }
func (question) Kind() string  { return "gather" }
func (paid) Kind() string      { return "event" }
func (said) Kind() string      { return "topic" }
func (job) Kind() string       { return "job" }
func (saga) Kind() string      { return "saga" }
func (tick) Kind() string      { return "schedule" }
func (oldTick) Kind() string   { return "old-schedule" }
func (upload) Kind() string    { return "long-message" }
func (video) Kind() string     { return "long-job" }
func (row) Kind() string       { return "batch" }

func (call) Returns(string)     {}
func (refusal) Returns(string)  {}
func (question) Returns(string) {}

var errSoldOut = &cluster.HandlerError{Code: 409, Message: "sold out"}

const (
	shortWork = 20 * time.Millisecond
	longWork  = 3 * time.Second
	badRow    = "17"
)

func (s *service) registerHandlers() {
	cluster.Handle(s.node, handleFor[queued](shortWork))
	cluster.Handle(s.node, handleFor[broadcast](shortWork))
	cluster.Handle(s.node, handleFor[tick](shortWork))
	cluster.Handle(s.node, handleFor[upload](longWork))
	cluster.Handle(s.node, importRow)
	cluster.Handle(s.node, s.deposit)
	cluster.Subscribe(s.node, "audit", handleFor[paid](shortWork))
	if s.HasOldFeatures {
		cluster.Handle(s.node, handleFor[oldTick](shortWork))
	}

	cluster.HandleCall(s.node, answerAfter[call](shortWork))
	cluster.HandleCall(s.node, func(context.Context, *cluster.Msg[question]) (string, error) { return "answer", nil })

	jobs.Handle(s.node, answerAfter[job](shortWork))
	jobs.Handle(s.node, answerAfter[video](longWork))
}

func (s *service) registerRareHandlers() {
	cluster.Handle(s.node, accept[delayed])
	cluster.Handle(s.node, accept[laned], cluster.PerLane(limitLane))
	cluster.Handle(s.node, s.holdUntilLeaving)
	cluster.Handle(s.node, failOnce, cluster.Retry(cluster.RetryPolicy{Min: 100 * time.Millisecond}))
	cluster.Handle(s.node, failPermanently, cluster.OnDeadLetter(reportDeadLetter))
	cluster.HandleCall(s.node, func(context.Context, *cluster.Msg[refusal]) (string, error) { return "", errSoldOut })
	jobs.Handle(s.node, reserveAndReject)
}

type message interface {
	~struct{ ID string }
	cluster.Message
}

// work reports a run, and takes some time. A tick has no ID in its body.
func work[T message](ctx context.Context, m *cluster.Msg[T], duration time.Duration) error {
	reportRun(m.Body.Kind(), cmp.Or(body(m.Body).ID, m.ID))
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		report(event{Operation: m.Body.Kind(), Text: fmt.Sprint("handler canceled: ", context.Cause(ctx))})
		return context.Cause(ctx)
	}
}

func handleFor[T message](duration time.Duration) func(context.Context, *cluster.Msg[T]) error {
	return func(ctx context.Context, m *cluster.Msg[T]) error { return work(ctx, m, duration) }
}

func answerAfter[T message](duration time.Duration) func(context.Context, *cluster.Msg[T]) (string, error) {
	return func(ctx context.Context, m *cluster.Msg[T]) (string, error) { return "answer", work(ctx, m, duration) }
}

func importRow(ctx context.Context, m *cluster.Msg[row]) error {
	err := work(ctx, m, time.Second)
	if m.Body.ID == badRow {
		return cluster.Permanent(errors.New("invalid row"))
	}
	return err
}

func accept[T any](context.Context, *cluster.Msg[T]) error { return nil }

// The dispatcher asks for the limits periodically, so only the first call for each lane counts.
var seenLanes sync.Map

func limitLane(lane string) cluster.LaneLimit {
	if _, wasSeen := seenLanes.LoadOrStore(lane, true); !wasSeen {
		report(event{Text: "hook PerLane", ID: lane})
	}
	return cluster.LaneLimit{Concurrency: 1}
}

// deposit retries by itself, like an operation, so that a long election does not change the number of its attempt.
func (s *service) deposit(ctx context.Context, m *cluster.Msg[keyed]) error {
	err := poll(ctx, func() error {
		_, err := s.accounts.Update(ctx, m.Key, increment, state.By(m))
		if err != nil {
			report(event{Operation: "key", Text: "error " + err.Error()})
		}
		return err
	})
	return errors.Join(err, work(ctx, m, shortWork))
}

func increment(balance *int) error {
	*balance++
	return nil
}

// holdUntilLeaving is still running when the process that has sent its message stops. The next process finishes it.
func (s *service) holdUntilLeaving(_ context.Context, m *cluster.Msg[held]) error {
	if !s.isOwn(m.Body.ID) {
		return nil
	}

	report(event{Operation: "hold", ID: m.Body.ID, Text: "started"})
	<-s.node.Leaving()
	return cluster.ErrLeaving
}

func failOnce(_ context.Context, m *cluster.Msg[flaky]) error {
	if m.Attempt == 1 {
		return errors.New("try again")
	}
	return nil
}

func failPermanently(context.Context, *cluster.Msg[poison]) error {
	return cluster.Permanent(errors.New("invalid"))
}

func reportDeadLetter(_ context.Context, m *cluster.Msg[cluster.Raw], reason error) error {
	report(event{Operation: m.Body.Kind(), Text: "hook OnDeadLetter: " + reason.Error()})
	return nil
}

func reserveAndReject(ctx context.Context, m *cluster.Msg[saga]) (string, error) {
	reportCall := func(text string) func(context.Context) error {
		return func(context.Context) error {
			report(event{Operation: "saga", ID: m.Body.ID, Text: text})
			return nil
		}
	}

	jobs.Undo(ctx, "release", reportCall("undo ran"))
	if err := jobs.Do(ctx, "reserve", reportCall("step ran")); err != nil {
		return "", err
	}
	return "", errSoldOut
}
