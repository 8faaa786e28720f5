package msgstore

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
)

// A cluster-wide pause is an empty message in LATER. That stream accepts it even when the queues are full, backups
// include it, and the nodes of every release may read it.

// SetPaused stores or removes the pause of a kind, and tells the nodes. A repeated pause keeps the time of the first.
func (s *Store) SetPaused(ctx context.Context, kind string, paused bool) error {
	subject := s.names.PauseSubject(kind)
	err := natsio.Retry(ctx, s.NC, func(ctx context.Context) (err error) {
		if !paused {
			_, err = s.Purge(ctx, Later, subject, 0)
			return err
		}
		return s.publishIfAbsent(ctx, nats.NewMsg(subject))
	})
	if err != nil {
		return err
	}
	return s.NC.Publish(s.names.PausesChangedSubject(), nil)
}

// ReadPauses returns since when each paused kind has been paused.
func (s *Store) ReadPauses(ctx context.Context) (map[string]time.Time, error) {
	records, err := read.CurrentMatches(ctx, s.NC, s.Stream(Later), s.names.PauseSubject(">"))
	if err != nil {
		return nil, fmt.Errorf("read the paused kinds: %w", err)
	}

	since := map[string]time.Time{}
	for _, m := range records {
		since[strings.TrimPrefix(m.Subject, s.names.PauseSubject(""))] = m.Time
	}
	return since, nil
}

// publishIfAbsent makes one attempt to store m, and also returns nil if its subject already has a message.
func (s *Store) publishIfAbsent(ctx context.Context, m *nats.Msg) error {
	_, err := write.Publish(ctx, s.JS, m, write.IfRevision(0))
	if natsio.IsRevisionConflict(err) {
		return nil
	}
	return err
}
