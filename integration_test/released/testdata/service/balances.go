//go:build ninth

package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/catga/catga-go/state"
)

// This file uses single keys of a store in which a newer node uses transactions and TTLs.

func init() { features[9] = append(features[9], addBalances) }

func addBalances(_ context.Context, s *service) error {
	s.on("credit", s.credit)
	s.on("balances", s.verifyBalances)
	return nil
}

func (s *service) credit(ctx context.Context, key string) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}

	_, err = accounts.Update(ctx, key, func(a *account) error { a.Balance++; return nil })
	return err
}

// verifyBalances compares the whole store with a text such as "ann:{1} bob:{2}".
func (s *service) verifyBalances(ctx context.Context, want string) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}

	all, err := accounts.All(ctx)
	if err != nil {
		return err
	}
	if got := strings.TrimPrefix(fmt.Sprint(all), "map"); got != "["+want+"]" {
		return fmt.Errorf("All() = %s, want [%s]", got, want)
	}
	return nil
}
