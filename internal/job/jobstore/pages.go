package jobstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// The first checkpoints of a job are stored in its record. Rewriting all of them for each step would be quadratic, so
// later ones go to pages, which are further entries of the bucket. Only the last page is written, with a
// compare-and-swap. A run that stores a step has therefore seen all earlier steps, and no step can get two results.

// Page is an entry of the bucket that holds checkpoints.
type Page struct {
	jobrecord.Checkpoints
	Full bool `json:"full,omitempty"` // whether later checkpoints go to the next page

	Revision uint64    `json:"-"` // 0 if the page has not been stored
	Expires  time.Time `json:"-"`
}

// HasSameContent reports whether two revisions of a page differ only in their retention.
func (p *Page) HasSameContent(other *Page) bool {
	a, errA := json.Marshal(p)
	b, errB := json.Marshal(other)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}

func (s *Store) pageSubject(j *jobrecord.Record, n int) string {
	return s.cfg.Cluster.KeySubject(wire.Jobs, wire.JobPageKey(wire.JobKey(j.ID), j.PageGeneration(), n))
}

// ReadPages returns the pages of a job, or nil if it has none. The last one is not full, and may not be stored yet.
func (s *Store) ReadPages(ctx context.Context, j *jobrecord.Record) ([]Page, error) {
	if !j.Notes.Paged {
		return nil, nil
	}
	pages := make([]Page, max(j.Notes.Pages, 1))
	err := flight.ForEach(RequestsPerJob, len(pages), func(n int) (err error) {
		if pages[n], err = s.ReadPage(ctx, j, n); err == nil && pages[n].Revision == 0 && n < j.Notes.Pages && !j.IsFinal() {
			return s.explainMissingPage(ctx, j)
		}
		return err
	})
	for err == nil && pages[len(pages)-1].Full {
		var p Page
		p, err = s.ReadPage(ctx, j, len(pages))
		pages = append(pages, p)
	}
	return pages, err
}

// explainMissingPage returns ErrConflict if the job has begun another round since j was read.
func (s *Store) explainMissingPage(ctx context.Context, j *jobrecord.Record) error {
	if current, err := s.Read(ctx, j.ID); err != nil || current.Life.Round != j.Life.Round {
		return cmp.Or(err, ErrConflict)
	}
	return backoff.Permanent(errors.New("some of its stored steps are missing from the bucket, so resuming would repeat them"))
}

// ReadPage returns page n of a job.
func (s *Store) ReadPage(ctx context.Context, j *jobrecord.Record, n int) (p Page, err error) {
	m, err := s.ReadEntry(ctx, s.pageSubject(j, n))
	if err == nil && len(m.Data) > 0 {
		err = json.Unmarshal(m.Data, &p)
	}
	p.Revision, p.Expires = m.Seq, expiryOf(m)
	return p, err
}

// ReadCheckpoints returns all checkpoints of a job, from its record and its pages. If those are gone because the job has
// continued, it updates j.
func (s *Store) ReadCheckpoints(ctx context.Context, j *jobrecord.Record) (jobrecord.Checkpoints, error) {
	pages, err := s.ReadPages(ctx, j)
	for errors.Is(err, ErrConflict) {
		if *j, err = s.Read(ctx, j.ID); err == nil {
			pages, err = s.ReadPages(ctx, j)
		}
	}
	return CollectCheckpoints(j, pages), err
}

// CollectCheckpoints merges the checkpoints of a record and its pages.
func CollectCheckpoints(j *jobrecord.Record, pages []Page) jobrecord.Checkpoints {
	parts := []jobrecord.Checkpoints{j.Checkpoints}
	for _, p := range pages {
		parts = append(parts, p.Checkpoints)
	}
	all := jobrecord.Merge(parts...)
	if j.Notes.Paged {
		maps.DeleteFunc(all.Steps, jobrecord.IsPlaceholder) // The node crashed before it stored the page.
	}
	return all
}

func (s *Store) pageTTL(j *jobrecord.Record) time.Duration {
	ttl := j.TTL(s.Now())
	if !j.IsFinal() {
		ttl += jobrecord.LongRetention // Heartbeats and signals renew the record, but not the pages.
	}
	return ttl
}

// WritePage stores page n of a job. It returns ErrConflict if the page has changed since it was read.
func (s *Store) WritePage(ctx context.Context, j *jobrecord.Record, n int, p *Page) error {
	ttl := s.pageTTL(j)
	p.Expires = time.Now().Add(ttl)
	return s.WriteJSON(ctx, s.pageSubject(j, n), p, &p.Revision, ttl)
}

// closePages removes the results from the pages of a final job. The pages stay as long as the record does, because a
// stalled run could otherwise store a page again and give a step a second result.
func (s *Store) closePages(ctx context.Context, j *jobrecord.Record) error {
	for {
		pages, err := s.ReadPages(ctx, j)
		if err != nil {
			return err
		}
		err = flight.ForEach(RequestsPerJob, len(pages), func(n int) error {
			pages[n].Steps = nil
			return s.WritePage(ctx, j, n, &pages[n])
		})
		if !errors.Is(err, ErrConflict) {
			return err
		}
	}
}

// removeStalePages deletes the pages of the job's previous round.
func (s *Store) removeStalePages(ctx context.Context, j *jobrecord.Record) error {
	// In a final record, the pages that an interrupted call has deleted may be missing.
	previous := jobrecord.Record{ID: j.ID, State: jobrecord.Done, Life: jobrecord.Life{Round: j.Life.Stale.Round}}
	previous.Notes = jobrecord.Notes{Incarnation: j.Notes.Incarnation, Paged: j.Life.Stale.Pages > 0, Pages: j.Life.Stale.Pages}
	return outcome.Ignore(s.removePages(ctx, &previous), ErrConflict)
}

// removePages deletes the pages of a job.
func (s *Store) removePages(ctx context.Context, j *jobrecord.Record) error {
	pages, err := s.ReadPages(ctx, j)
	if err != nil {
		return err
	}
	return flight.ForEach(RequestsPerJob, len(pages), func(n int) error {
		if pages[n].Revision == 0 {
			return nil
		}
		m := &nats.Msg{Subject: s.pageSubject(j, n), Header: nats.Header{"KV-Operation": {"DEL"}}}
		return s.WriteEntry(ctx, m, &pages[n].Revision, time.Second)
	})
}
