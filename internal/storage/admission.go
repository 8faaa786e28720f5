package storage

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
)

const (
	// fastestFill is more bytes per second than all senders together can store in one stream. The free space divided by it
	// is how long a measurement stays valid.
	fastestFill       = 256 << 20
	maxMeasurementAge = 5 * time.Second
	measureTimeout    = 250 * time.Millisecond // A send must not wait long for a check that the server repeats.
	// sendersPerMeasurement is how many nodes can use their whole allowance without reaching the reserve.
	sendersPerMeasurement = 8
	staleSenders          = 256 // The same for the allowance of a measurement that has expired.
	storedOverhead        = 40  // The bytes that the server adds to a message.
)

// Priority says how much of a stream's reserve a message may use. Checkpoints and tombstones may use all of it, and
// need no admission.
type Priority int64

const (
	// NewWork may not use the reserve.
	NewWork Priority = 0
	// StartedWork may use half of it. It is a retry, or a job that resumes.
	StartedWork Priority = 1
)

const reserveDivisor, minReserve, maxReserve = 64, 32 << 10, 8 << 20

// reserveOf returns how many bytes of a stream's limit are kept free of new messages.
func reserveOf(limit int64) int64 { return min(max(limit/reserveDivisor, minReserve), maxReserve) }

// Admission refuses new messages shortly before a stream is full. The rest is reserved for finishing the work that has
// been accepted: a full stream takes no retry, and not even a checkpoint or a tombstone that replaces a larger message.
//
// A busy sender reads the stream's size every few seconds, and more often the less space is left. It is safe for
// concurrent use.
type Admission struct {
	js       jetstream.JetStream
	stream   string
	inFlight atomic.Int64 // The admitted bytes that the next measurement may not include.

	lock      chan struct{} // A mutex that can be acquired with a context.
	allowance int64         // The bytes that may be admitted before the next measurement.
	stale     int64         // What remains of the allowance after expires, so that an occasional send takes one round trip.
	expires   time.Time
	unchecked bool // The last measurement failed or found no limit, so only the server decides until it expires.
}

// NewAdmission returns the Admission of a stream. It does no I/O.
func NewAdmission(js jetstream.JetStream, stream string) *Admission {
	return &Admission{js: js, stream: stream, lock: make(chan struct{}, 1)}
}

// Admit returns an error that wraps [outcome.ErrFull] if m would use more of the reserve than p allows.
// Otherwise the caller must call done
// when its write has ended. If the size of the stream cannot be read, m is admitted.
func (a *Admission) Admit(ctx context.Context, m *nats.Msg, p Priority) (done func(), err error) {
	select {
	case a.lock <- struct{}{}:
		defer func() { <-a.lock }()
	case <-ctx.Done():
		return nil, outcome.Ended(ctx)
	}
	size := int64(m.Size()) + storedOverhead
	if !time.Now().Before(a.expires) {
		a.allowance, a.unchecked = min(a.allowance, a.stale), false
	}
	if size > a.allowance && !a.unchecked {
		if err := a.measure(ctx, size, p); err != nil {
			return nil, err
		}
	}

	a.allowance -= size
	a.inFlight.Add(size)
	return func() { a.inFlight.Add(-size) }, nil
}

// measure renews the allowance. It fails if size more bytes do not fit, or if ctx is done while the stream grows.
func (a *Admission) measure(ctx context.Context, size int64, p Priority) error {
	nc := a.js.Conn()
	if !nc.IsConnected() || access.WasDenied(nc, "$JS.API.STREAM.INFO."+a.stream) {
		return nil
	}

	request, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	inFlight := a.inFlight.Load()
	info, err := read.PeekInfo(request, a.js, a.stream)
	if err != nil || info.Config.MaxBytes <= 0 {
		a.unchecked = true
		a.expires = time.Now().Add(natsio.RequestTimeout)
		return nil
	}

	info, err = provision.MakeSpace(ctx, nc, info, inFlight+size)
	if err != nil {
		return err
	}

	limit := provision.NominalLimit(info.Config.MaxBytes, info.Config.Metadata)
	used := int64(info.State.Bytes) + inFlight
	reserve := reserveOf(limit)
	free := limit - reserve - used
	a.allowance = free / sendersPerMeasurement
	a.stale = reserve / staleSenders
	a.expires = time.Now().Add(min(time.Duration(float64(free)/fastestFill*float64(time.Second)), maxMeasurementAge))

	fits := size <= free+int64(p)*reserve/2
	if !fits && used >= reserve { // A single message may be nearly as large as the stream.
		return fmt.Errorf("%w: %s", outcome.ErrFull, a.stream)
	}
	return nil
}
