package msgstore

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// Backup is a delayed copy in LATER that stands in for a running message whose original was acknowledged early.
type Backup struct {
	Entry    *Entry
	Owner    string // the token of the incarnation that runs the message
	Replaces bool   // whether it is stored already, so that it needs no further space
}

func (s *Store) backupName(b Backup) string { return wire.BackupName(s.UniqueName(b.Entry), b.Owner) }

// PutBackup stores or replaces a backup, which is delivered after delay as a redelivery of its message.
func (s *Store) PutBackup(ctx context.Context, b Backup, delay time.Duration) error {
	m := b.Entry.newCopy("", "", HeaderDeliveries, strconv.Itoa(b.Entry.Deliveries))
	share := shareForNew
	if b.Replaces {
		share = shareForReplacement
	}
	if err := s.setDueTime(ctx, s.backupName(b), s.returnDestination(b.Entry), time.Time{}, delay, share, m); err != nil {
		return err
	}
	return s.putMessage(ctx, m)
}

// RemoveBackup removes a backup, if it exists.
func (s *Store) RemoveBackup(ctx context.Context, b Backup) error {
	_, err := s.Purge(ctx, Later, s.names.Subject(wire.Delayed, s.backupName(b)), 0)
	return err
}

// FindBackups returns the subjects of the backups whose owner matches.
func (s *Store) FindBackups(ctx context.Context, matches func(owner string) bool) (subjects []string, err error) {
	for _, pattern := range s.names.BackupPatterns() {
		limited, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		info, err := read.Info(limited, s.JS, s.Stream(Later), pattern)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("list the backups of running messages: %w", err)
		}
		for subject := range info.State.Subjects {
			if matches(wire.BackupOwner(subject)) {
				subjects = append(subjects, subject)
			}
		}
	}
	return subjects, nil
}

// DeliverBackup makes the backup on a subject due now, unless it is gone.
func (s *Store) DeliverBackup(ctx context.Context, subject string) error {
	m, ok, err := read.Get(ctx, s.NC, s.Stream(Later), read.Query{LastBySubj: subject})
	if ok {
		_, err = s.MakeDue(ctx, m)
	}
	return err
}
