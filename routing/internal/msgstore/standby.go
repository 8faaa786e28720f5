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

// Standby is a delayed copy in LATER that stands in for a running message whose original was acknowledged early.
type Standby struct {
	Entry    *Entry
	Owner    string // the token of the incarnation that runs the message
	Replaces bool   // whether it is stored already, so that it needs no further space
}

func (s *Store) standbyName(b Standby) string {
	return wire.StandbyName(s.UniqueName(b.Entry), b.Owner)
}

// PutStandby stores or replaces a standby, which is delivered after delay as a redelivery of its message.
func (s *Store) PutStandby(ctx context.Context, b Standby, delay time.Duration) error {
	m := b.Entry.newCopy("", "", HeaderDeliveries, strconv.Itoa(b.Entry.Deliveries))
	share := shareForNew
	if b.Replaces {
		share = shareForReplacement
	}
	if err := s.setDueTime(ctx, s.standbyName(b), s.addressCopy(m, b.Entry), time.Time{}, delay, share, m); err != nil {
		return err
	}
	return s.putMessage(ctx, m)
}

// RemoveStandby removes a standby, if it exists.
func (s *Store) RemoveStandby(ctx context.Context, b Standby) error {
	_, err := s.Purge(ctx, Later, s.names.Subject(wire.Delayed, s.standbyName(b)), 0)
	return err
}

// FindStandbys returns the subjects of the standbys whose owner matches.
func (s *Store) FindStandbys(ctx context.Context, matches func(owner string) bool) (subjects []string, err error) {
	for _, pattern := range s.names.StandbyPatterns() {
		limited, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		info, err := read.Info(limited, s.JS, s.Stream(Later), pattern)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("list the standbys of running messages: %w", err)
		}
		for subject := range info.State.Subjects {
			if matches(wire.StandbyOwner(subject)) {
				subjects = append(subjects, subject)
			}
		}
	}
	return subjects, nil
}

// DeliverStandby makes the standby on a subject due now, unless it is gone.
func (s *Store) DeliverStandby(ctx context.Context, subject string) error {
	m, ok, err := read.Get(ctx, s.NC, s.Stream(Later), read.Query{LastBySubj: subject})
	if ok {
		_, err = s.MakeDue(ctx, m)
	}
	return err
}
