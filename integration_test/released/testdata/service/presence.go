//go:build ninth

package main

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/catga/catga-go/presence"
)

// This file uses a presence directory. The value of a user's entry is the ID of its node.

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
	s.on("log-in-many", func(_ context.Context, count string) error {
		n, err := strconv.Atoi(count)
		for i := 0; i < n && err == nil; i++ {
			_, err = users.Add("device."+strconv.Itoa(i), strings.Repeat("x", 1000))
		}
		return err
	})
	s.on("many-present", func(ctx context.Context, count string) error {
		return poll(ctx, count+" entries", func() (bool, error) { return strconv.Itoa(len(users.List("device."))) == count, nil })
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
