package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/state"
)

// seedStores stores 120 sessions that last for two hours, one that has expired, and a permanent note.
func seedStores(ctx context.Context, n *cluster.Node) error {
	sessions, sessionsErr := state.Open[session](ctx, n, "sessions")
	notes, notesErr := state.Open[string](ctx, n, "notes")
	if err := errors.Join(sessionsErr, notesErr); err != nil {
		return err
	}

	for user := range 121 {
		ttl := 2 * time.Hour
		if user == 0 {
			ttl = 10 * time.Millisecond
		}

		_, err := sessions.Update(ctx, fmt.Sprintf("user.%03d", user), func(s *session) error {
			*s = session{Device: "phone", Account: 1<<60 + uint64(user)}
			return nil
		}, state.TTL(ttl))
		if err != nil {
			return err
		}
	}

	_, err := notes.Update(ctx, "note."+hostileText, func(note *string) error {
		*note = hostileText
		return nil
	})
	return err
}
