//go:build ninth

package main

import (
	"context"
	"slices"
	"strings"

	"github.com/catga/catga-go/presence"
)

// This file uses a presence directory. The value of an entry is the ID of its node.

func init() {
	features[9] = append(features[9], addPresence)
}

func addPresence(_ context.Context, s *service) error {
	users := presence.New[string](s.Node, "users")
	removers := map[string]func(){}

	s.on("log-in", func(_ context.Context, user string) (err error) {
		removers[user], err = users.Add(user, s.ID())
		return err
	})
	s.on("log-out", func(_ context.Context, user string) error {
		removers[user]()
		return nil
	})
	s.on("present", func(ctx context.Context, want string) error {
		if err := users.Wait(ctx); err != nil {
			return err
		}
		return poll(ctx, "the entries "+want, func() (bool, error) { return formatEntries(users) == want, nil })
	})
	return nil
}

// formatEntries returns the sorted entries as KEY=VALUE, separated by spaces.
func formatEntries(users *presence.Directory[string]) string {
	var entries []string
	for _, e := range users.List("") {
		entries = append(entries, e.Key+"="+e.Value)
	}

	slices.Sort(entries)
	return strings.Join(entries, " ")
}
