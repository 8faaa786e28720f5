package request

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// listenTimeout is how long the NATS server may take to confirm a change of the subscriptions.
const listenTimeout = 10 * time.Second

// Listen subscribes to requests for the given incarnation, replacing the subscription of any previous one. It must
// return before other nodes can see the incarnation. After an error, the server has no subscriptions.
func (s *Server) Listen(ctx context.Context, token string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, listenTimeout)
	defer cancel()
	if err := s.subscribe(ctx, token); err != nil {
		_ = s.removeSubscriptions((*nats.Subscription).Unsubscribe, anySubject)
		return err
	}
	s.token.Store(token)
	s.leaving.Store(false)
	s.refusesAssignments.Store(false)
	return nil
}

func (s *Server) subscribe(ctx context.Context, token string) error {
	queues := map[string]string{s.prefix + s.self + token + ".>": ""} // queue groups by subject
	for name := range s.kinds {
		if strings.HasPrefix(name, "-") {
			continue // internal kinds are always addressed to a specific node
		}
		queues[s.prefix+toAny+name] = wire.QueueGroup // only nodes that handle the kind may join its queue group
		queues[s.prefix+toAll+">"] = ""
	}
	_ = s.removeSubscriptions((*nats.Subscription).Unsubscribe, func(subject string) bool {
		_, ok := queues[subject]
		return !ok
	})
	before := s.nc.LastError()
	for subject, queue := range queues {
		if s.subs[subject] != nil {
			continue
		}
		sub, err := s.nc.ChanQueueSubscribe(subject, queue, s.requests)
		if err != nil {
			return fmt.Errorf("subscribe to %s: %w", subject, err)
		}
		s.subs[subject] = sub
	}
	if err := natsio.Flush(ctx, s.nc); err != nil {
		return fmt.Errorf("subscribe to requests: %w", err)
	}
	for subject := range queues {
		if err := access.Denied(s.nc, subject, before); err != nil {
			return err
		}
	}
	return nil
}

// removeSubscriptions applies stop, which is Unsubscribe or Drain, to the matching subscriptions and forgets them. It
// fails only if the connection is closed. The caller must hold s.mu.
func (s *Server) removeSubscriptions(stop func(*nats.Subscription) error, match func(subject string) bool) error {
	var errs []error
	for subject, sub := range s.subs {
		if match(subject) {
			errs = append(errs, stop(sub))
			delete(s.subs, subject)
		}
	}
	return errors.Join(errs...)
}

func anySubject(string) bool { return true }
