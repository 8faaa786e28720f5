package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/codec"
	"github.com/catga/catga-go/internal/wire"
)

// This file is the handler's side of a series. See series.go for the invariants.

// seriesModeOf returns the mode of a message that is a run of a series, and otherwise "". The header alone proves
// nothing, because a handler may copy its headers to other messages.
func seriesModeOf(id string, header nats.Header) seriesMode {
	if mode := header.Get(wire.HeaderJobSeries); mode != "" && seriesIDOf(id) != "" {
		return seriesMode(mode)
	}
	return ""
}

// handleRun is handleMessage for a run of a series. It calls h when it is the run's turn, with the latest body.
func handleRun[T, R any](
	ctx context.Context, w worker, d delivery, m *cluster.Msg[T], h func(context.Context, *cluster.Msg[T]) (R, error),
) error {
	err := w.handleMessage(ctx, d, func(ctx context.Context) (any, error) {
		body, err := currentRun(ctx, w.node).takeTurn(ctx, d.job, seriesModeOf(m.ID, m.Header))
		if err != nil {
			return nil, err
		}
		if body != nil {
			var latest T
			c, err := codec.Of(cmp.Or(w.node.Config().Codec, cluster.JSON), body.ContentType)
			if err == nil {
				err = c.Unmarshal(body.Data, &latest)
			}
			if err != nil {
				return nil, cluster.Permanent(fmt.Errorf("jobs: decode the body of the latest start: %w", err))
			}
			m.Body = latest
		}
		return h(ctx, m)
	})
	w.alignRetention(ctx, d.job)
	return err
}

// takeTurn makes the run the current one of its series, and returns the body that replaces its own, if any. It suspends
// the run while its predecessor is active, and cancels it if it is not in the pointer and another run covers it.
func (r *run) takeTurn(ctx context.Context, job Job, mode seriesMode) (*encodedBody, error) {
	if err := r.saveRecord(ctx, func(*record) {}); err != nil {
		return nil, err
	}
	for {
		body, err := r.tryTurn(ctx, job, mode)
		switch {
		case errors.Is(err, errIDInUse):
			return nil, cluster.Permanent(fmt.Errorf("jobs: %w", err))
		case !errors.Is(err, errConflict):
			return body, err
		}
	}
}

// tryTurn is one attempt of takeTurn. It returns errConflict if the series has changed meanwhile.
func (r *run) tryTurn(ctx context.Context, job Job, mode seriesMode) (*encodedBody, error) {
	p, err := r.readPointer(ctx, job)
	if err != nil {
		return nil, err
	}
	runs := &p.Series
	if !runs.lists(r.id) {
		covering, err := r.findCoveringRun(ctx, *runs, mode)
		if err != nil {
			return nil, err
		}
		if covering.isActive() {
			return nil, r.yieldTurn(ctx, &p)
		}
		runs.Next = seriesRun{ID: r.id}
	}
	if runs.Next.ID == r.id {
		predecessor, err := r.readRun(ctx, runs.Current)
		if err != nil {
			return nil, err
		}
		if predecessor.isActive() {
			if err := r.writeRecord(ctx, &p); err != nil {
				return nil, err
			}
			if err := r.suspendForJob(ctx, []string{predecessor.ID}); !errors.Is(err, ErrEnded) {
				return nil, err
			}
			return nil, errConflict
		}
		runs.Current, runs.Next, r.finishedJobWait = runs.Next, seriesRun{}, true
	}
	// The current run writes too. If it is a replayed dead letter, the next run may be about to replace it.
	return cmp.Or(runs.Current.Body, r.loaded.notes.Body), r.writeRecord(ctx, &p)
}

// readMergedBody returns the body that a later start has given to a run, or nil.
func (s store) readMergedBody(ctx context.Context, runID string, header nats.Header) (*encodedBody, error) {
	if seriesModeOf(runID, header) != modeCoalesce {
		return nil, nil
	}
	p, err := s.readRecord(ctx, seriesIDOf(runID))
	for _, run := range []seriesRun{p.Series.Current, p.Series.Next} {
		if run.ID == runID {
			return run.Body, err
		}
	}
	return nil, err
}

// keepMergedBody copies a result of readMergedBody into the record of a failed run, if it fits. The next run replaces the
// body in the pointer, but a replay must resume with the body that its stored steps have seen.
func (s store) keepMergedBody(j *record, body *encodedBody) {
	if body == nil {
		return
	}
	with := *j
	with.notes.Body = body
	if data, err := encodeRecord(with); err == nil && int64(len(data))+recordReserve <= s.node.Conn().MaxPayload() {
		*j = with
	}
}

// yieldTurn cancels the run, provided that the pointer which lists the covering run is still current.
func (r *run) yieldTurn(ctx context.Context, p *record) error {
	if err := r.confirmRecord(ctx, p); err != nil {
		return err
	}
	err := r.updateRecord(ctx, r.id, func(j *record) error {
		if j.isFinal() {
			return errNoChange
		}
		j.State, j.Run, j.Error = Canceled, "", mergedReason
		return nil
	})
	if err != nil {
		return err
	}
	_, err = r.cancelJob(ctx, r.id, false, nil) // This wakes the jobs that wait for the run.
	return cmp.Or(err, ErrCanceled)
}

// alignRetention makes a pointer expire with its current run: no earlier if the run sleeps for months, and no later if it
// was the last one. After a failure, the pointer keeps the default retention.
func (s store) alignRetention(ctx context.Context, job Job) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	j, err := s.readRecord(ctx, job.ID)
	if err != nil || !j.isFinal() && time.Until(j.Due) < retentionFinal {
		return
	}
	for err = errConflict; errors.Is(err, errConflict); {
		var p record
		if p, err = s.readPointer(ctx, job); err != nil || p.Series.Current.ID != job.ID {
			return
		}
		switch {
		case !j.isFinal():
			p.postponeExpiry(j.Due)
			err = s.writeRecord(ctx, &p)
		case p.Series.Next.ID == "":
			p.Series.Current, p.Due, p.Changed = seriesRun{ID: job.ID}, time.Time{}, time.Time{}
			var data []byte
			if data, err = encodeRecord(p); err == nil {
				err = s.publishRecord(ctx, &p, nats.Header{}, data, j.retention())
			}
		}
	}
}
