package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

const (
	callers     = 16
	repetitions = 100 * callers

	usualBytes = 200
	largeBytes = 128 << 10 // Gigabytes of small values would take an hour.
)

// repeat performs an operation from several goroutines.
func (s *service) repeat(ctx context.Context, operation string) error {
	text := strings.Repeat("x", usualBytes)
	failures := make([]error, callers)

	var running sync.WaitGroup
	for i := range failures {
		running.Go(func() {
			for range repetitions / callers {
				failures[i] = errors.Join(failures[i], s.perform(ctx, operation, text))
			}
		})
	}
	running.Wait()
	return errors.Join(failures...)
}

// fill performs an operation until NATS is full, and returns how many bytes have fitted.
func (s *service) fill(ctx context.Context, operation string) (bytes int, err error) {
	text := strings.Repeat("x", largeBytes)
	for {
		err := s.perform(ctx, operation, text)
		if errors.Is(err, cluster.ErrFull) {
			return bytes, nil
		}
		if err != nil {
			return 0, err
		}
		bytes += len(text)
	}
}

// perform does an operation once, with a new key or ID.
func (s *service) perform(ctx context.Context, operation, text string) (err error) {
	id := rand.Text()
	switch operation {
	case "update":
		return s.storeValue(ctx, id, text)
	case "transaction":
		_, err = s.values.UpdateMany(ctx, []string{id + "a", id + "b"}, func(values map[string]string) error {
			values[id+"a"] = text
			values[id+"b"] = text
			return nil
		})
		return err
	case "missing-key":
		if _, err = s.values.Get(ctx, id); errors.Is(err, state.ErrNotFound) {
			return nil
		}
		return fmt.Errorf("read a missing key: %w", err)
	case "message":
		return s.node.Send(ctx, cluster.Any(), waiting{text})
	case "delayed-message":
		return s.node.Send(ctx, cluster.Any(), waiting{text}, cluster.After(time.Hour))
	case "waiting-job":
		return jobs.Start(ctx, s.node, id, cluster.Any(), waiting{text})
	case "job":
		return s.runJob(ctx, id, text)
	case "lock":
		return s.node.Lock(ctx, id, func(context.Context, cluster.Term) error { return nil })
	}
	return errors.New("unknown operation")
}

func (s *service) storeValue(ctx context.Context, key, text string) error {
	_, err := s.values.Update(ctx, key, func(value *string) error {
		*value = text
		return nil
	})
	return err
}

func (s *service) runJob(ctx context.Context, id, text string, opts ...cluster.SendOption) error {
	if err := jobs.Start(ctx, s.node, id, cluster.Any(), finished{text}, opts...); err != nil {
		return err
	}
	_, err := jobs.Result[string](ctx, s.node, id)
	return err
}
