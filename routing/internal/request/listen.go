package request

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// listenLimit is how long Listen waits for the NATS server.
const listenLimit = 10 * time.Second

// Listen subscribes to requests for the incarnation whose record has this token, instead of any
// other one. It must return before others see the record. After an error the server gets nothing.
func (s *Server) Listen(ctx context.Context, token string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, listenLimit)
	defer cancel()
	if err := s.subscribe(ctx, token); err != nil {
		_ = s.end((*nats.Subscription).Unsubscribe, all)
		return err
	}
	s.token.Store(token)
	s.leaving.Store(false)
	return nil
}

func (s *Server) subscribe(ctx context.Context, token string) error {
	queues := map[string]string{s.prefix + s.self + token + ".>": ""} // by subject
	for name := range s.kinds {
		if strings.HasPrefix(name, "-") {
			continue // nodes ask that of each other, by name
		}
		queues[s.prefix+toAny+name] = wire.QueueGroup // only those who handle the kind may take its calls
		queues[s.prefix+toAll+">"] = ""
	}
	_ = s.end((*nats.Subscription).Unsubscribe, func(subject string) bool { _, ok := queues[subject]; return !ok })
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
	if err := s.nc.FlushWithContext(ctx); err != nil {
		return fmt.Errorf("subscribe to requests: %w", err)
	}
	for subject := range queues {
		if err := streams.Denied(s.nc, subject, before); err != nil {
			return err
		}
	}
	return nil
}

// end ends some subscriptions in one way or another. It fails only if the connection is closed.
func (s *Server) end(how func(*nats.Subscription) error, which func(subject string) bool) error {
	var errs []error
	for subject, sub := range s.subs {
		if which(subject) {
			errs = append(errs, how(sub))
			delete(s.subs, subject)
		}
	}
	return errors.Join(errs...)
}

func all(string) bool { return true }
