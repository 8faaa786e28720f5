//go:build eleventh

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/state"
)

// This file stores a transaction with values that expire, and a paused schedule.

func init() { features[11] = append(features[11], addTransactions) }

func addTransactions(_ context.Context, s *service) error {
	s.on("fill", s.fillSeats)
	s.on("fill", s.pauseSchedule)
	s.on("verify", s.verifySeats)
	s.on("verify", s.verifyPausedSchedule)
	return nil
}

func (s *service) fillSeats(ctx context.Context, _ string) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}

	keys := []string{"seat.sold", "seat.held", "seat.lapsed"}
	reserve := func(seats map[string]account) error {
		for i, key := range keys {
			seats[key] = account{int64(i)}
		}
		return nil
	}
	if _, err := accounts.UpdateMany(ctx, keys, reserve, state.TTL(time.Hour, "seat.held")); err != nil {
		return err
	}

	_, err = accounts.Update(ctx, "seat.lapsed", func(*account) error { return nil }, state.TTL(10*time.Millisecond))
	time.Sleep(20 * time.Millisecond) // The seat lapses.
	return err
}

func (s *service) verifySeats(ctx context.Context, _ string) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}

	got, err := accounts.WithPrefix(ctx, "seat.")
	if err != nil {
		return err
	}

	want := map[string]account{"seat.sold": {0}, "seat.held": {1}}
	if !maps.Equal(got, want) {
		return fmt.Errorf("WithPrefix() = %v, want %v", got, want)
	}
	return nil
}

func (s *service) pauseSchedule(ctx context.Context, _ string) error {
	return errors.Join(
		s.Schedule(ctx, pausedSchedule, "@every 24h", tick{"paused"}),
		s.PauseSchedule(ctx, pausedSchedule),
	)
}

func (s *service) verifyPausedSchedule(ctx context.Context, _ string) error {
	all, err := s.Schedules(ctx)
	if err != nil {
		return err
	}

	if !slices.ContainsFunc(all, func(s cluster.Schedule) bool { return s.Name == pausedSchedule && s.Paused }) {
		return fmt.Errorf("Schedules() = %+v, want %s to be paused", all, pausedSchedule)
	}
	return nil
}
