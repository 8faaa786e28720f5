package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// The first checkpoints of a job are stored in its record. Rewriting all of them for each step would be quadratic, so
// later ones go to pages, which are further entries of the bucket. Only the last page is written, with a
// compare-and-swap. A run that stores a step has therefore seen all earlier steps, and no step can get two results.

const (
	// pageBytes is the size from which a page is full.
	pageBytes = 8 << 10
	// inlineCheckpoints is how many checkpoints stay in the record even if they exceed pageBytes. Every release can
	// resume such a job.
	inlineCheckpoints = 32
	// batchedBytes limits how many children or outcomes of other jobs are stored in one write.
	batchedBytes = 32 << 10
	// recordReserve is the part of a record that is kept free for an error text and the description of a wait.
	recordReserve = 32 << 10
	// placeholder stands in the record for the first step that is stored in a page. No ordinary Go type can hold this
	// number, so on a release without pages the step fails instead of running again.
	placeholder = "1e999"
)

// checkpoints is what the runs of a job have stored. Its slices and its map are replaced and never modified.
type checkpoints struct {
	Steps    map[string]json.RawMessage `json:"steps,omitempty"`    // the results by stepKey, until the job is final
	Finished []checkpoint               `json:"finished,omitempty"` // in order of completion
	Children []checkpoint               `json:"children,omitempty"` // the jobs that the handler has started
}

// checkpoint is an entry in the timeline of a job.
type checkpoint struct {
	Type    checkpointType `json:"type,omitempty"`
	Name    string         `json:"name,omitempty"`
	At      int64          `json:"at"`              // in Unix milliseconds
	Since   int64          `json:"since,omitempty"` // when a wait began
	Attempt int            `json:"attempt,omitempty"`
}

// checkpointType distinguishes steps and the types of waits. Its values are the first word of Job.WaitsFor.
type checkpointType string

const (
	typeStep   checkpointType = "step"
	typeSleep  checkpointType = "sleep"
	typeSignal checkpointType = "signal"
	typeJob    checkpointType = "job"
)

// mergeCheckpoints concatenates parts. If a step has several results, the first one counts.
func mergeCheckpoints(parts ...checkpoints) checkpoints {
	all := checkpoints{Steps: map[string]json.RawMessage{}}
	for _, part := range parts {
		for key, data := range part.Steps {
			if first, ok := all.Steps[key]; !ok || isPlaceholder(key, first) {
				all.Steps[key] = data
			}
		}
		all.Finished, all.Children = append(all.Finished, part.Finished...), append(all.Children, part.Children...)
	}
	return all
}

func isPlaceholder(_ string, data json.RawMessage) bool { return string(data) == placeholder }

// estimateSize returns roughly the length of the JSON encoding.
func (c *checkpoints) estimateSize() (size int) {
	for key, data := range c.Steps {
		size += len(key) + len(data) + len(`"":,`)
	}
	for _, e := range slices.Concat(c.Finished, c.Children) {
		size += e.estimateSize()
	}
	return size
}

func (c checkpoint) estimateSize() int { return len(c.Name) + 56 }

// page is an entry of the bucket that holds checkpoints.
type page struct {
	checkpoints
	Full bool `json:"full,omitempty"` // whether later checkpoints go to the next page

	revision uint64 // 0 if the page has not been stored
	expires  time.Time
}

func (s store) pageSubject(j *record, n int) string {
	return s.names().KeySubject(wire.Jobs, wire.JobPageKey(hashID(j.ID), j.notes.Generation, n))
}

// readPages returns the pages of a job, or nil if it has none. The last one is not full, and may not be stored yet.
func (s store) readPages(ctx context.Context, j *record) ([]page, error) {
	if !j.notes.Paged {
		return nil, nil
	}
	pages := make([]page, max(j.notes.Pages, 1))
	err := forEachIndex(len(pages), func(n int) (err error) {
		if pages[n], err = s.readPage(ctx, j, n); err == nil && pages[n].revision == 0 && n < j.notes.Pages && !j.isFinal() {
			return cluster.Permanent(errors.New("some of its stored steps are missing from the bucket, so resuming would repeat them"))
		}
		return err
	})
	for err == nil && pages[len(pages)-1].Full {
		var p page
		p, err = s.readPage(ctx, j, len(pages))
		pages = append(pages, p)
	}
	return pages, err
}

func (s store) readPage(ctx context.Context, j *record, n int) (p page, err error) {
	m, err := s.readEntry(ctx, s.pageSubject(j, n))
	if err == nil && len(m.Data) > 0 {
		err = json.Unmarshal(m.Data, &p)
	}
	ttl, _ := time.ParseDuration(m.Header.Get(jetstream.MsgTTLHeader))
	p.revision, p.expires = m.Seq, m.Time.Add(ttl)
	return p, err
}

// readCheckpoints returns all checkpoints of a job, from its record and its pages.
func (s store) readCheckpoints(ctx context.Context, j *record) (checkpoints, error) {
	pages, err := s.readPages(ctx, j)
	return collectCheckpoints(j, pages), err
}

func collectCheckpoints(j *record, pages []page) checkpoints {
	parts := []checkpoints{j.checkpoints}
	for _, p := range pages {
		parts = append(parts, p.checkpoints)
	}
	all := mergeCheckpoints(parts...)
	if j.notes.Paged {
		maps.DeleteFunc(all.Steps, isPlaceholder) // The node crashed before it stored the page.
	}
	return all
}

// writePage stores page n of a job. It returns errConflict if the page has changed since it was read.
func (s store) writePage(ctx context.Context, j *record, n int, p *page) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	ttl := j.retention()
	if !j.isFinal() {
		ttl += retentionDefault // Heartbeats and signals renew the record, but not the pages.
	}
	p.expires = time.Now().Add(ttl)
	return s.publishEntry(ctx, &nats.Msg{Subject: s.pageSubject(j, n), Header: nats.Header{}, Data: data}, &p.revision, ttl)
}

// closePages removes the results from the pages of a final job. The pages stay as long as the record does, because a
// stalled run could otherwise store a page again and give a step a second result.
func (s store) closePages(ctx context.Context, j *record) error {
	for {
		pages, err := s.readPages(ctx, j)
		if err != nil {
			return err
		}
		err = forEachIndex(len(pages), func(n int) error {
			pages[n].Steps = nil
			return s.writePage(ctx, j, n, &pages[n])
		})
		if !errors.Is(err, errConflict) {
			return err
		}
	}
}

// saveCheckpoints stores c, together with the children that the handler has started since the last write. It ignores
// the cancellation of ctx, because the effects have already happened and would be repeated.
func (r *run) saveCheckpoints(ctx context.Context, c checkpoints) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()
	if err := r.lockRecord(ctx); err != nil {
		return err
	}
	defer r.unlockRecord()
	if c.Children, err = r.spillChildren(ctx); err != nil {
		return err
	}
	return r.appendCheckpoints(ctx, c)
}

// spillChildren stores new children until the rest fits in the caller's own write, and returns that rest. The caller
// must hold the record's lock.
func (r *run) spillChildren(ctx context.Context) ([]checkpoint, error) {
	for {
		batch, more := r.children.nextBatch()
		if !more {
			return batch, nil
		}
		if err := r.appendCheckpoints(ctx, checkpoints{Children: batch}); err != nil {
			return nil, err
		}
	}
}

// appendCheckpoints adds c to the record or to the last page. The caller must hold the record's lock.
func (r *run) appendCheckpoints(ctx context.Context, c checkpoints) (err error) {
	inline := r.staysInRecord(c)
	if inline {
		err = r.writeChange(ctx, func(j *record) { j.checkpoints = mergeCheckpoints(j.checkpoints, c) })
	}
	if !inline || errors.Is(err, cluster.ErrTooLarge) && int64(c.estimateSize()) < r.node.Conn().MaxPayload() {
		err = r.appendToPage(ctx, c)
	}
	if err == nil {
		r.steps.addResults(c.Steps)
		r.children.markStored(len(c.Children))
	}
	return err
}

// staysInRecord reports whether c belongs in the record and not in a page.
func (r *run) staysInRecord(c checkpoints) bool {
	switch {
	case r.pages != nil:
		return false
	case r.steps.reachedWait.Load(): // No earlier release runs this handler, and signals need the space.
		return r.job.estimateSize()+c.estimateSize() < pageBytes
	}
	return len(r.job.Steps)+len(r.job.Children) < inlineCheckpoints || r.job.estimateSize() < pageBytes
}

func (r *run) appendToPage(ctx context.Context, c checkpoints) error {
	if needsPlaceholder := len(c.Steps) > 0 && !r.hasPlaceholder; r.pages == nil || needsPlaceholder {
		err := r.writeChange(ctx, func(j *record) {
			j.notes.Paged, j.notes.Generation = true, r.generation
			if needsPlaceholder {
				j.Steps = withEntry(j.Steps, slices.Min(slices.Collect(maps.Keys(c.Steps))), json.RawMessage(placeholder))
			}
		})
		if err != nil {
			return err
		}
		if r.hasPlaceholder = r.hasPlaceholder || needsPlaceholder; r.pages == nil {
			r.pages = []page{{}}
		}
	}
	last := len(r.pages) - 1
	next := r.pages[last]
	next.checkpoints = mergeCheckpoints(next.checkpoints, c)
	next.Full = next.estimateSize() >= pageBytes
	if err := r.replacePage(ctx, &r.job, last, next); err != nil {
		return err
	}
	if next.Full {
		r.pages = append(r.pages, page{})
	}
	return nil
}

// replacePage stores one of the run's pages with the retention of j. If another run has written it, this run stops.
func (r *run) replacePage(ctx context.Context, j *record, n int, p page) error {
	for r.lost == nil {
		err := r.writePage(ctx, j, n, &p)
		switch {
		case err == nil:
			r.pages[n] = p
		case errors.Is(err, cluster.ErrFull) && streams.Wait(ctx, time.Second):
			continue // Space frees up as old records expire.
		case errors.Is(err, cluster.ErrTooLarge):
			return cluster.Permanent(err)
		case errors.Is(err, errConflict):
			if err := r.writeChange(ctx, func(*record) {}); err != nil { // This reveals a cancellation or a takeover.
				return err
			}
			// This run owns the job, but an earlier one has stored a step late. The next run reads it.
			return r.stop(cluster.Snooze(0))
		}
		return err
	}
	return r.lost
}

// preparePages readies the pages for a period without a run, and returns the matching change to the record. next is the
// record that is about to be written. The caller must hold the record's lock.
func (r *run) preparePages(ctx context.Context, next *record) (change func(*record), err error) {
	if r.pages == nil || next.isFinal() {
		return func(*record) {}, nil
	}
	// A release without pages can resume the job if all results return to the record. The last page is rewritten so
	// that a stalled run cannot add a result that such a release would not see.
	results := collectCheckpoints(next, r.pages)
	fold := r.hasPlaceholder && next.notes.Wait.Timer == "" &&
		int64(results.estimateSize()+len(next.Progress)+recordReserve) < r.node.Conn().MaxPayload()
	stored := 0
	for n, p := range r.pages {
		if p.revision != 0 && time.Until(p.expires) < next.retention() || fold && n == len(r.pages)-1 {
			if err := r.replacePage(ctx, next, n, p); err != nil {
				return nil, fmt.Errorf("extend the retention of the steps: %w", err)
			}
		}
		if r.pages[n].revision != 0 {
			stored++
		}
	}
	return func(j *record) {
		if j.notes.Pages = stored; fold {
			j.Steps = results.Steps
		}
	}, nil
}
