//go:build third

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
)

// This file uses everything that has a dispatcher: keys, lanes, events and foreign streams.

func init() {
	features[3] = append(features[3], addDispatch)
	extendGrants = func(g cluster.Grants) (cluster.Grants, error) {
		g.Publish = append(g.Publish, "$JS.API.STREAM.CREATE.ORDERS", "orders.>") // for the node's role as the other project
		return g.WithSource("import", orders)
	}
}

type (
	ordered struct{ Text string } // has a key
	render  struct{ Text string } // has a lane
	paid    struct{ Text string } // is an event
	parked  struct{ Text string } // is paused in the whole cluster
)

func (ordered) Kind() string { return "ordered" }
func (render) Kind() string  { return "render" }
func (paid) Kind() string    { return "paid" }
func (parked) Kind() string  { return "parked" }

var (
	orders = cluster.Source{
		Stream:      "ORDERS",
		Subject:     "orders.>",
		OrderingKey: func(m *nats.Msg) string { return m.Header.Get("Key") },
	}
	dispatchedKinds = []string{"ordered", "render", "billing.on.paid", "audit.on.ALL", "import.from.ORDERS"}
)

type dispatch struct {
	*service
	js jetstream.JetStream
}

func addDispatch(ctx context.Context, node *service) error {
	js, err := jetstream.New(node.Conn())
	if err != nil {
		return err
	}
	s := dispatch{node, js}
	slots := cluster.Concurrency(2 * messages) // A holding node must not run out of slots.
	cluster.Handle(s.Node, work[ordered](s, "ordered"), slots)
	cluster.Handle(s.Node, work[parked](s, "parked"))
	cluster.Handle(s.Node, work[render](s, "render"), slots, cluster.RateLimit(500, time.Second),
		cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 2, Rate: 100} }))
	cluster.Subscribe(s.Node, "billing", work[paid](s, "billing.on.paid"), slots)
	cluster.SubscribeStream(s.Node, "import", orders, work[paid](s, "import.from.ORDERS"), slots)
	s.SubscribeRaw("audit", ">", func(ctx context.Context, m *cluster.Msg[cluster.Raw]) error {
		var event paid
		if err := json.Unmarshal(m.Body.Data, &event); err != nil {
			return err
		}
		return s.handle(ctx, m.Subscription, event.Text, m.Attempt)
	}, slots, cluster.FromBeginning(), cluster.RateLimit(500, time.Second))
	s.on("fill", s.fill)
	s.on("verify", s.verify)
	s.on("idle", func(context.Context, string) error { return s.eachKind(s.Pause) })
	s.on("work", func(context.Context, string) error { return s.eachKind(s.Resume) })
	s.on("round", s.sendRound)
	s.on("dispatchers", s.sayDispatchers)
	return poll(ctx, "the foreign stream", func() (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: orders.Stream, Subjects: []string{orders.Subject}})
		return err == nil, nil // The servers may still be electing a leader.
	})
}

func work[T ~struct{ Text string }](s dispatch, kind string) func(context.Context, *cluster.Msg[T]) error {
	return func(ctx context.Context, m *cluster.Msg[T]) error {
		return s.handle(ctx, kind, struct{ Text string }(m.Body).Text, m.Attempt)
	}
}

// handle does what the text of a message asks for.
func (s dispatch) handle(ctx context.Context, kind, text string, attempt int) error {
	switch {
	case text == "early":
	case text == "poison":
		return cluster.Permanent(errors.New("poison"))
	case s.spec.Hold:
		return s.hold(ctx, kind, text, attempt)
	case strings.HasPrefix(text, "flaky") && attempt == 1:
		return cluster.RetryAfter(50*time.Millisecond, errors.New("flaky"))
	case (text == "fails" || text == "backoff") && attempt == 1:
		s.say("failed", kind, "the failed attempts of the message "+text+" were forgotten")
	}
	s.say("done", kind, text)
	return nil
}

func (s dispatch) hold(ctx context.Context, kind, text string, attempt int) error {
	switch text {
	case "fails":
		if attempt == 1 {
			return errors.New("not yet")
		}
		return errors.Join(errors.New("not yet"), s.Send(ctx, cluster.Topic("retried"), post{kind}))
	case "backoff":
		return cluster.RetryAfter(never, errors.New("busy"))
	case "dead", "dead with a key":
		return cluster.Permanent(errors.New("broken"))
	}
	<-ctx.Done()
	return ctx.Err()
}

func (s dispatch) eachKind(f func(kind string) error) error {
	err := errors.Join(f("flow"), f("flow.lane"))
	for _, kind := range dispatchedKinds {
		err = errors.Join(err, f(kind))
	}
	return err
}

// sendEverywhere gives a text to each of dispatchedKinds. The key also names the lane, and may be empty.
func (s dispatch) sendEverywhere(ctx context.Context, key, text string) error {
	foreign := &nats.Msg{Subject: "orders.paid", Data: fmt.Appendf(nil, `{"Text":%q}`, text), Header: nats.Header{"Key": {key}}}
	_, err := s.js.PublishMsg(ctx, foreign)
	if key == "" {
		return errors.Join(err,
			s.Send(ctx, cluster.Key(text), ordered{text}), s.Send(ctx, cluster.Any(), render{text}), s.Publish(ctx, paid{text}))
	}
	return errors.Join(err,
		s.Send(ctx, cluster.Key(key), ordered{text}),
		s.Send(ctx, cluster.Lane(key), render{text}),
		s.Publish(ctx, paid{text}, cluster.OrderingKey(key)))
}

// sendNumbers sends numbered messages with five keys.
func (s dispatch) sendNumbers(ctx context.Context, first int) (err error) {
	for i := first; i < first+messages; i++ {
		err = errors.Join(err, s.sendEverywhere(ctx, fmt.Sprint("number ", i%5), fmt.Sprint(i)))
	}
	return err
}

// fill leaves messages in every state behind each dispatcher. The message "early" is finished although older ones are
// not, which only a checkpoint can tell.
func (s dispatch) fill(ctx context.Context, _ string) error {
	return errors.Join(
		s.PauseKind(ctx, "parked"),
		s.Send(ctx, cluster.Any(), parked{"paused"}),
		s.Send(ctx, cluster.Key("backoff"), ordered{"backoff"}),
		s.Send(ctx, cluster.Key("backoff"), ordered{"behind backoff"}),
		s.Send(ctx, cluster.Lane("backoff"), render{"backoff"}),
		s.sendNumbers(ctx, 0),
		s.sendEverywhere(ctx, "early", "early"),
		s.sendEverywhere(ctx, "", "dead"),
		s.sendEverywhere(ctx, "dead", "dead with a key"),
		s.sendEverywhere(ctx, "fails", "fails"),
		s.sendEverywhere(ctx, "fails", "behind fails"),

		s.awaitDeadLetters(ctx, 2),
		awaitBackoff(ctx, s.service, cluster.QueuedFilter{Key: "backoff"}),
		awaitBackoff(ctx, s.service, cluster.QueuedFilter{Lane: "backoff"}),
		s.awaitRetries(ctx),
	)
}

// awaitRetries waits until the message "fails" of every kind has been retried, by when its first failure is stored.
func (s dispatch) awaitRetries(ctx context.Context) error {
	retried := map[string]bool{}
	for m, err := range cluster.Follow[post](ctx, s.Node, "retried", cluster.Since(0)) {
		if err != nil {
			return err
		}
		retried[m.Body.Text] = true
		if len(retried) == len(dispatchedKinds) {
			return nil
		}
	}
	return fmt.Errorf("only %v were retried: %w", retried, ctx.Err())
}

func (s dispatch) deadLetters(ctx context.Context) (seqs []uint64, err error) {
	for _, kind := range dispatchedKinds {
		for letter, err := range s.DeadLetters().List(ctx, kind) {
			if err != nil {
				return nil, err
			}
			seqs = append(seqs, letter.Seq)
		}
	}
	return seqs, nil
}

func (s dispatch) awaitDeadLetters(ctx context.Context, perKind int) error {
	return poll(ctx, "the dead letters", func() (bool, error) {
		seqs, err := s.deadLetters(ctx)
		return len(seqs) == perKind*len(dispatchedKinds), err
	})
}

// verify releases the messages of fill that do not continue by themselves.
func (s dispatch) verify(ctx context.Context, _ string) error {
	var errs []error
	if paused, err := s.PausedKinds(ctx); err != nil || len(paused) != 1 || paused[0].Kind != "parked" {
		errs = append(errs, fmt.Errorf("paused kinds: %v, %w", paused, err))
	}
	for _, f := range []cluster.QueuedFilter{{Key: "backoff"}, {Lane: "backoff"}} {
		errs = append(errs, poll(ctx, "the end of a backoff", func() (bool, error) {
			ref, err := findBackoff(ctx, s.service, f)
			// Both calls fail while a dispatcher is being replaced.
			return err == nil && ref != "" && s.Queued().RunNow(ctx, ref) == nil, nil
		}))
	}
	seqs, err := s.deadLetters(ctx)
	for _, seq := range seqs {
		errs = append(errs, s.DeadLetters().Replay(ctx, seq))
	}
	return errors.Join(append(errs, err, s.ResumeKind(ctx, "parked"))...)
}

// sendRound sends the numbers of a round, a message that fails once, and one that becomes a dead letter.
func (s dispatch) sendRound(ctx context.Context, number string) error {
	round, err := strconv.Atoi(number)
	return errors.Join(err,
		s.sendEverywhere(ctx, "flaky", "flaky "+number),
		s.sendEverywhere(ctx, "flaky", "poison"),
		s.sendEverywhere(ctx, "flaky", "behind flaky "+number),
		s.sendNumbers(ctx, round*messages),
		s.awaitDeadLetters(ctx, round+1),
	)
}

// sayDispatchers reports the holder of every lock.
func (s dispatch) sayDispatchers(ctx context.Context, _ string) error {
	holders, err := s.Holders(ctx)
	for _, h := range holders {
		s.say("holder", h.Name, h.Node)
	}
	return err
}

// findBackoff returns the ref of a message that matches f and waits for its retry, or "" if there is none.
func findBackoff(ctx context.Context, s *service, f cluster.QueuedFilter) (ref string, err error) {
	f.State = cluster.QueuedRetrying
	for m, err := range s.Queued().Find(ctx, f) {
		return m.Ref, err
	}
	return "", nil
}

func awaitBackoff(ctx context.Context, s *service, f cluster.QueuedFilter) error {
	return poll(ctx, "a message in its backoff", func() (bool, error) {
		ref, err := findBackoff(ctx, s, f)
		return ref != "", err
	})
}

// poll calls done until it returns true or an error, for a minute at most.
func poll(ctx context.Context, what string, done func() (bool, error)) error {
	for deadline := time.Now().Add(time.Minute); ctx.Err() == nil && time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if ok, err := done(); err != nil {
			return fmt.Errorf("wait for %s: %w", what, err)
		} else if ok {
			return nil
		}
	}
	return fmt.Errorf("timed out waiting for %s", what)
}
