//go:build eleventh

package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/state"
)

// This file watches a store in which a newer node has left unsent messages.

func init() { features[11] = append(features[11], addWatches) }

func addWatches(_ context.Context, s *service) error {
	s.on("watched-balances", s.verifyWatchedBalances)
	return nil
}

// verifyWatchedBalances is verifyBalances for both kinds of watchers.
func (s *service) verifyWatchedBalances(ctx context.Context, want string) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}

	copied := map[string]account{}
	isComplete := func() bool { return fmt.Sprint(copied) == "map["+want+"]" }
	for change, err := range accounts.Watch(ctx) {
		if err != nil {
			return err
		}
		if !change.Deleted {
			copied[change.Key] = change.Value
		}
		if isComplete() {
			break
		}
	}
	if !isComplete() {
		return fmt.Errorf("Watch() has yielded %v, want [%s]", copied, want)
	}

	clear(copied)
	for batch, err := range accounts.WatchPrefix(ctx, "") {
		for _, change := range batch {
			copied[change.Key] = change.Value
		}
		if err != nil || !isComplete() {
			return errors.Join(fmt.Errorf("WatchPrefix() has yielded %v, want [%s]", copied, want), err)
		}
		return nil
	}
	return ctx.Err()
}
