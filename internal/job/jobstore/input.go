package jobstore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// A large input that a job has to keep is split into parts, which are entries of the bucket. They are stored before the
// record that names them, and are removed after it. Their name depends on their content, so every write is idempotent.

const (
	// partShare and spareShare are the inverses of the shares of max_payload that a part and a spare input may take.
	partShare, spareShare = 2, 16
	// maxSpareBatchBytes limits the spare inputs of a batch, whose records are encoded before their space is counted.
	maxSpareBatchBytes = 256 << 10
	// partMargin is how long the parts outlast a final record.
	partMargin = time.Minute
)

var errUsesParts = errors.New("a job with a large input is written individually")

func usesParts(r *jobrecord.Record) bool {
	return r.Life.KeepsInput && (r.Life.LargeInput.Parts > 0 || r.Input.Body.Size() > jobrecord.MaxInputBytes)
}

// planParts returns where the input of a record belongs, or the zero value if it needs no parts.
func (s *Store) planParts(r *jobrecord.Record) jobrecord.LargeInput {
	body := r.Input.Body
	switch {
	case r.IsFinal() && r.DiscardInput, body != nil && body.Size() <= jobrecord.MaxInputBytes:
		return jobrecord.LargeInput{}
	case body == nil:
		return r.Life.LargeInput
	}
	parts := 1 + body.Size()/max(int(s.cfg.NC.MaxPayload()/partShare), jobrecord.MaxInputBytes)
	name := fmt.Sprintf("%s%.8x%d", r.Identity(), sha256.Sum256(body.Bytes()), parts)
	if name == r.Life.LargeInput.Name {
		return r.Life.LargeInput
	}
	return jobrecord.LargeInput{Name: name, ContentType: body.ContentType, Parts: parts}
}

// writeWithParts moves a large body out of a record, stores both, and makes the parts last as long as the record.
func (s *Store) writeWithParts(ctx context.Context, r *jobrecord.Record, ttl time.Duration) error {
	old, in, body := r.Life.LargeInput, s.planParts(r), r.Input.Body
	if in.Parts > 0 {
		r.Input.Body = nil
	}
	now := s.Now().UTC()
	if in.Parts > 0 && in.Expires.Before(now.Add(ttl)) {
		// The surplus spares most writes of the record a renewal. Even a final record gets it, because its write can fail.
		long := max(ttl, jobrecord.LongRetention) + jobrecord.LongRetention
		if err := s.writeParts(ctx, r.ID, in, body, long); err != nil {
			return err
		}
		in.Expires = now.Add(long)
	}
	shortens := r.IsFinal() && in.Expires.After(now.Add(ttl+partMargin))
	if shortens {
		in.Expires = now.Add(ttl + partMargin)
	}
	r.Life.LargeInput = in
	if err := s.writeRecord(ctx, r, ttl); err != nil {
		return err
	}
	if shortens {
		s.warnOfParts(r.ID, s.shortenParts(ctx, r.ID, in, ttl+partMargin))
	}
	if old.Name != in.Name {
		s.removeParts(ctx, r.ID, old)
	}
	return nil
}

// writeParts stores a body. If that is nil, it makes the stored parts last for at least ttl.
func (s *Store) writeParts(ctx context.Context, id string, in jobrecord.LargeInput, body *jobrecord.Body, ttl time.Duration) error {
	if body != nil {
		ctx = ForUpdate(ctx)
	}
	for n := range in.Parts {
		err := s.rewriteEntry(ctx, s.partSubject(id, in, n), ttl, func(stored read.Message) ([]byte, bool) {
			if body == nil {
				return stored.Data, s.expiresWithin(stored, ttl)
			}
			return body.Bytes()[n*body.Size()/in.Parts : (n+1)*body.Size()/in.Parts], true
		})
		if err != nil {
			return fmt.Errorf("store the input: %w", err)
		}
	}
	return nil
}

func (s *Store) shortenParts(ctx context.Context, id string, in jobrecord.LargeInput, ttl time.Duration) error {
	keep := func(stored read.Message) ([]byte, bool) { return stored.Data, len(stored.Data) > 0 }
	for n := range in.Parts {
		if err := s.rewriteEntry(ctx, s.partSubject(id, in, n), ttl, keep); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) removeParts(ctx context.Context, id string, in jobrecord.LargeInput) {
	empty := func(stored read.Message) ([]byte, bool) { return nil, len(stored.Data) > 0 }
	for n := range in.Parts {
		s.warnOfParts(id, s.rewriteEntry(ctx, s.partSubject(id, in, n), time.Second, empty))
	}
}

func (s *Store) warnOfParts(id string, err error) {
	if err != nil && s.cfg.Log != nil {
		s.cfg.Log.Warn("cannot clean up the input of a job; it expires later than the job", "id", id, "err", err)
	}
}

// RemoveUnusedInput removes what a start has stored before it found that another job has the ID.
func (s *Store) RemoveUnusedInput(ctx context.Context, e jobrecord.Start) {
	if r, err := jobrecord.Apply(&jobrecord.Record{}, e, s.Now()); err == nil && usesParts(r) {
		s.removeParts(ctx, r.ID, s.planParts(r))
	}
}

// LoadInput puts a large body into j. It returns [ErrConflict] if that is gone because j is outdated.
func (s *Store) LoadInput(ctx context.Context, j *jobrecord.Record) error {
	in := j.Life.LargeInput
	var data []byte
	for n := range in.Parts {
		m, err := s.ReadEntry(ctx, s.partSubject(j.ID, in, n))
		if err != nil {
			return err
		}
		if len(m.Data) == 0 {
			return s.explainMissingPart(ctx, j)
		}
		data = append(data, m.Data...)
	}
	if data != nil {
		j.Input.Body = jobrecord.NewBody(in.ContentType, data)
	}
	return nil
}

func (s *Store) explainMissingPart(ctx context.Context, j *jobrecord.Record) error {
	current, err := s.Read(ctx, j.ID)
	if err == nil && current.Revision != j.Revision {
		return ErrConflict
	}
	return err
}

func (s *Store) partSubject(id string, in jobrecord.LargeInput, n int) string {
	return s.cfg.Cluster.KeySubject(wire.Jobs, wire.JobInputKey(wire.JobKey(id), in.Name, n))
}

// rewriteEntry replaces the data of an entry with a compare-and-swap, unless change returns false.
func (s *Store) rewriteEntry(ctx context.Context, subject string, ttl time.Duration, change func(read.Message) ([]byte, bool)) error {
	for {
		stored, err := s.ReadEntry(ctx, subject)
		if err != nil {
			return err
		}
		data, isNeeded := change(stored)
		if !isNeeded {
			return nil
		}
		m := &nats.Msg{Subject: subject, Header: nats.Header{}, Data: data}
		if err := s.WriteEntry(ctx, m, &stored.Seq, ttl); !errors.Is(err, ErrConflict) {
			return err
		}
	}
}
