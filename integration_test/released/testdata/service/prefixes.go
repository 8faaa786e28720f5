//go:build ninth

package main

import (
	"context"
	"fmt"
	"maps"
	"math"

	"github.com/catga/catga-go/state"
)

// This file reads by prefix a key that stores.go has written in the other version.

func init() {
	features[9] = append(features[9], addPrefixes)
}

func addPrefixes(_ context.Context, s *service) error {
	s.on("verify", s.verifyPrefix)
	return nil
}

func (s *service) verifyPrefix(ctx context.Context, _ string) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}

	got, err := accounts.WithPrefix(ctx, "large ü/")
	if err != nil {
		return err
	}

	want := map[string]account{"large ü/1": {math.MaxInt64}}
	if !maps.Equal(got, want) {
		return fmt.Errorf("WithPrefix() = %v, want %v", got, want)
	}
	return nil
}
