package jobstore

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
)

// The functions in this file make a single attempt for many records. Whatever they leave undone, the caller repeats
// for one record at a time, with the retries and the errors of that operation.

// ReadRecords returns the current entry of the record of each job, or a zero Message if it has to be read individually.
func (r Reporter) ReadRecords(ctx context.Context, ids []string) ([]read.Message, error) {
	subjects := make([]string, len(ids))
	for i, id := range ids {
		subjects[i] = r.store.Subject(id)
	}
	found, err := read.LastEach(ctx, r.store.cfg.NC, r.store.stream, subjects)
	entries := make([]read.Message, len(ids))
	for i, subject := range subjects {
		entries[i] = found[subject]
		entries[i].Header = nil // The headers take more memory than the record.
	}
	return entries, err
}

// Submit hands the write of a record to the committer, where it may linger. It calls done exactly once, which must not
// block. A record can have been stored although done reports false, and a repeated write then conflicts with it.
func (s *Store) Submit(ctx context.Context, r *jobrecord.Record, done func(stored bool)) {
	m, err := s.newEntry(r)
	if err != nil {
		done(false)
		return
	}
	written := s.cfg.BeginWrite(r, s.Now())
	s.groupWrites.Submit(ctx, s.js, m, func(seq uint64, stored bool) {
		if stored {
			r.Revision = seq
			s.Space.CountWrite(len(m.Data))
			written(seq)
		}
		done(stored)
	})
}

// CreateAll stores the first records of jobs whose IDs are presumably new, and advances their revisions.
func (s *Store) CreateAll(ctx context.Context, records []*jobrecord.Record) []write.Attempt {
	attempts := make([]write.Attempt, len(records))
	if !write.IsWorthGrouping(len(records)) {
		return attempts
	}
	ctx, cancel := context.WithTimeout(ctx, 2*natsio.RequestTimeout)
	defer cancel()
	s.Space.IsRoomy(ctx) // This measures the bucket, which decides whether the records keep their inputs.
	entries := make([]*nats.Msg, len(records))
	written := make([]func(uint64), len(records))
	size := 0
	for i, r := range records {
		if size > maxSpareBatchBytes {
			r.DropSpareInput()
		}
		m, err := s.newEntry(r)
		if err != nil {
			return attempts
		}
		entries[i] = m
		written[i] = s.cfg.BeginWrite(r, s.Now())
		size += len(m.Data)
	}
	_ = s.Space.AdmitAll(ctx, len(records), size, func(ctx context.Context) error {
		for begin, end := range write.SplitBatch(entries) {
			copy(attempts[begin:], s.groupWrites.WriteAll(ctx, s.js, entries[begin:end]))
		}
		return nil
	})
	for i, a := range attempts {
		if a.Seq != 0 {
			records[i].Revision = a.Seq
			s.Space.CountWrite(len(entries[i].Data))
			written[i](a.Seq)
		}
	}
	return attempts
}

// newEntry returns the conditional write of a record. It has no deduplication ID, which every replica would have to store
// and index, because it is never repeated after a lost reply.
func (s *Store) newEntry(r *jobrecord.Record) (*nats.Msg, error) {
	if usesParts(r) {
		return nil, errUsesParts
	}
	data, err := s.encode(r)
	if err != nil {
		return nil, err
	}
	m := &nats.Msg{Subject: s.Subject(r.ID), Header: nats.Header{}, Data: data}
	return m, s.prepareEntry(m, r.Revision, r.TTL(s.Now()))
}
