package msgstore

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/wire"
)

// Waits is the stream of the timers of suspended jobs. It works like LATER, but is separate so that any number of
// sleeping jobs leaves the space for retries and delays untouched.
const Waits = string(wire.Waits)

// ProvisionWaits creates WAITS if it is missing, and validates it otherwise.
func (s *Store) ProvisionWaits(ctx context.Context) error {
	return s.ensurer.Ensure(ctx, s.NC, s.Streams, provision.Config(s.names, wire.Waits, jetstream.StreamConfig{
		AllowMsgSchedules: true, AllowRollup: true, AllowDirect: true,
	}))
}

// PutTimer stores a copy of the in-flight message e as the named timer, unless that timer exists. The copy is delivered
// after delay, as a first attempt.
func (s *Store) PutTimer(ctx context.Context, e *Entry, name string, delay time.Duration) error {
	m := e.newCopy("", "", wire.HeaderJobWait, name, jetstream.ExpectedLastSubjSeqHeader, "0")
	// A scheduled job that has begun must not be skipped when it resumes.
	for _, header := range []string{
		HeaderFailures, wire.HeaderFailing, HeaderDeliveries, wire.HeaderJobAgain, wire.HeaderSkip, wire.HeaderWoken,
	} {
		delete(m.Header, header)
	}
	if err := s.setDueTimeIn(ctx, &s.waitsUsage, name, s.returnDestination(e), time.Time{}, delay, shareForNew, m); err != nil {
		return err
	}
	return natsio.RetryTransient(ctx, func(ctx context.Context) error {
		_, err := s.publishOnce(ctx, m)
		if natsio.IsRevisionConflict(err) {
			return nil
		}
		return err
	})
}
