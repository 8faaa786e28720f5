// Package backupstatus stores the outcome of a cluster's periodic backups. The node that takes them derives its schedule
// from it, and the monitoring learns from it that they have stopped.
package backupstatus

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
)

const (
	maxRetryDelay = 5 * time.Minute
	minGrace      = 10 * time.Minute // It leaves time for a retry.
)

// Status describes the periodic backups. Its times follow the NATS server's clock.
type Status struct {
	Every time.Duration `json:"every,omitzero"` // 0 if they are off
	Since time.Time     `json:"since,omitzero"` // when they were turned on

	// These describe the latest successful backup.
	Began time.Time     `json:"began,omitzero"`
	Took  time.Duration `json:"took,omitzero"`
	Node  string        `json:"node,omitzero"`
	Dir   string        `json:"dir,omitzero"`
	// Missing is why that backup cannot be opened any more.
	Missing string `json:"missing,omitzero"`

	// These describe the backups of other lineages that are next to it.
	Foreign    int    `json:"foreign,omitzero"`
	ForeignDir string `json:"foreign_dir,omitzero"` // the newest

	// These describe a later attempt.
	Attempted time.Time `json:"attempted,omitzero"`
	Error     string    `json:"error,omitzero"`

	Revision uint64 `json:"-"`
}

// NextAttempt returns when the next backup should begin.
func (s Status) NextAttempt() time.Time {
	if !s.Attempted.IsZero() {
		return s.Attempted.Add(min(s.Every, maxRetryDelay))
	}
	return s.due()
}

func (s Status) due() time.Time {
	if s.Began.IsZero() {
		return s.Since
	}
	return s.Began.Add(s.Every)
}

// Deadline returns by when the next backup should be complete.
func (s Status) Deadline() time.Time { return s.due().Add(minGrace + 2*s.Took) }

// IsOverdue reports whether the backups have stopped without being turned off.
func (s Status) IsOverdue(now time.Time) bool { return s.Every > 0 && now.After(s.Deadline()) }

// Read returns the zero Status if the cluster has never had periodic backups.
func Read(ctx context.Context, nc *nats.Conn, c wire.Cluster) (s Status, err error) {
	m, ok, err := read.Get(ctx, nc, c.Stream(wire.Later), read.Query{LastBySubj: c.BackupStatusSubject()})
	if ok && json.Unmarshal(m.Data, &s) != nil {
		s = Status{} // The next backup replaces it.
	}
	s.Revision = m.Seq
	return s, err
}

// Store writes s unless another status was stored since it was read, and updates its revision.
func (s *Status) Store(ctx context.Context, nc *nats.Conn, c wire.Cluster) error {
	err := s.replace(ctx, nc, c)
	if !natsio.IsRevisionConflict(err) {
		return err
	}
	if current, readErr := Read(ctx, nc, c); readErr != nil || current.Revision != 0 {
		return err
	}
	s.Revision = 0 // Its stream was purged or recreated.
	return s.replace(ctx, nc, c)
}

func (s *Status) replace(ctx context.Context, nc *nats.Conn, c wire.Cluster) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	m := &nats.Msg{Subject: c.BackupStatusSubject(), Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}, Data: data}
	return natsio.Retry(ctx, js.Conn(), func(ctx context.Context) error {
		ack, err := write.Publish(ctx, js, m, write.IfRevision(s.Revision))
		if err == nil {
			s.Revision = ack.Sequence
		}
		return err
	})
}
