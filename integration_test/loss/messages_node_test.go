//go:build long

package loss_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// job is what is sent.
type job struct {
	ID  string
	Key string `json:",omitempty"`
	Do  deed
}

func (job) Kind() string { return "loss.job" }

// writeEntry appends to this process's own journal, because a kill can cut a long line short.
func (s nodeSpec) writeEntry(e entry) {
	line, _ := json.Marshal(e) // An entry has only strings and numbers.
	s.record(fmt.Sprintf("messages-%s-%d", s.ID, s.Life), string(line))
}

var errFails = errors.New("fails, as it was told to")

func handleMessages(n *cluster.Node, s nodeSpec) {
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[job]) error {
		switch {
		case m.Body.Do == fail:
			return cluster.Permanent(errFails)
		case m.Body.Do == failOnce && m.Attempt == 1:
			return errFails
		}
		done := &handled{ID: m.Body.ID, Node: s.ID, Attempt: m.Attempt, Key: m.Body.Key, Fence: m.Fence}
		if done.Key != "" {
			done.Begin = time.Now().UnixNano()
			time.Sleep(500 * time.Microsecond) // the work
			done.End = time.Now().UnixNano()
		}
		s.writeEntry(entry{Handled: done})
		return nil
	}, cluster.Retry(cluster.RetryPolicy{Min: 50 * time.Millisecond}))
}

// sender sends messages to random targets at a rate.
type sender struct {
	n    *cluster.Node
	spec nodeSpec
	wg   sync.WaitGroup
}

const (
	// sendLimit bounds one Send; an election takes 4 to 9 s.
	sendLimit = 30 * time.Second
	// sendAtOnce is how many sends of a process wait for the server.
	sendAtOnce = 64
	// sendTick is how often messages are sent, as many as are due.
	sendTick = 10 * time.Millisecond
)

func (s *sender) run(ctx context.Context) {
	random := rand.New(rand.NewPCG(s.spec.Seed, 0))
	places := make(chan struct{}, sendAtOnce)
	tick := time.NewTicker(sendTick)
	defer tick.Stop()
	due, n := 0.0, 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for due += s.spec.Rate * sendTick.Seconds(); due >= 1; due-- {
			select {
			case <-ctx.Done():
				return
			case places <- struct{}{}:
			}
			n++
			m := &send{
				ID: fmt.Sprintf("%s-%d-%d", s.spec.ID, s.spec.Life, n), From: s.n.ID(), Do: someDeed(random), Target: someTarget(random, zones, s.spec.Keyed),
			}
			named := random.IntN(5) == 0
			s.wg.Go(func() {
				s.send(m, named)
				<-places
			})
		}
	}
}

// send sends m and writes down what it was told. With a name of its own it is
// sent again where the outcome is unknown.
func (s *sender) send(m *send, named bool) {
	m.At = time.Now().UnixNano()
	s.spec.writeEntry(entry{Send: m})
	natstest.Report(report{Sent: true})
	var opts []cluster.SendOption
	if named {
		opts = append(opts, cluster.ID(m.ID))
	}
	try := func() error {
		ctx, cancel := context.WithTimeout(context.Background(), sendLimit)
		defer cancel()
		return s.n.Send(ctx, m.Target.of(), job{m.ID, m.Target.Key, m.Do}, opts...)
	}
	err := try()
	if named && errors.Is(err, cluster.ErrUnknown) {
		// Not delivered the second time does not say that it was not the first time.
		if again := try(); !errors.Is(again, cluster.ErrNotDelivered) {
			err = again
		}
	}
	r := &result{ID: m.ID, Outcome: outcomeOf(err), At: time.Now().UnixNano()}
	if err != nil {
		r.Reason = err.Error()
	}
	s.spec.writeEntry(entry{Result: r})
}

func outcomeOf(err error) outcome {
	switch {
	case err == nil, errors.Is(err, cluster.ErrDuplicate):
		return stored
	case errors.Is(err, cluster.ErrNotDelivered):
		return refused
	default:
		return unsure
	}
}
