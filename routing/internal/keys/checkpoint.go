package keys

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/routing/internal/dispatch"
)

// checkpoint is the stored state of a partition, from which the next dispatcher resumes.
type checkpoint struct {
	Version int `json:"v"`
	// Term is the fencing token of the dispatcher that wrote the checkpoint.
	Term uint64 `json:"term"`
	// Ended reports that the dispatcher stopped gracefully.
	Ended bool `json:"ended,omitempty"`
	// Fence is an upper bound for the fencing tokens that messages have received.
	Fence uint64 `json:"fence"`
	// Read is a sequence up to which all messages are done, except those in Open.
	Read uint64    `json:"read"`
	Open seqDeltas `json:"open,omitempty"`
	// Tries holds the retry state of open messages, keyed by index into Open.
	Tries map[int]retryState `json:"tries,omitempty"`
	// Final holds the open messages that only lack their dead letter.
	Final finalFailures `json:"final,omitempty"`
	// Marks describes the messages after Read. A checkpoint of format 1 has none.
	Marks marks `json:"marks,omitzero"`
	// Lanes is set if the partition is the lanes of a kind. Its heads are further exceptions to Read.
	Lanes flow.State `json:"lanes,omitzero"`
}

// retryState holds a message's failure count, crash count and remaining backoff in milliseconds.
type retryState [3]int

func (t retryState) failures() int { return t[0] }
func (t retryState) crashes() int  { return t[1] }

// retryAt returns when the retry is due, given when the state was read. It returns zero if there is no backoff.
func (t retryState) retryAt(saved time.Time) (at time.Time) {
	if t[2] > 0 {
		at = saved.Add(time.Duration(t[2]) * time.Millisecond)
	}
	return at
}

// minus returns the state after part of the backoff has elapsed.
func (t retryState) minus(elapsed time.Duration) retryState {
	return retryState{t[0], t[1], max(t[2]-int(max(elapsed, 0).Milliseconds()), 0)}
}

// retryState returns the state of m at the given time.
func (m *message) retryState(now time.Time) retryState {
	if m.retryAt.IsZero() {
		return retryState{m.failures, m.crashes, 0}
	}
	return retryState{m.failures, m.crashes, int(max(m.retryAt.Sub(now), 0).Milliseconds())}
}

// markDone records finished messages and reports whether that changed the checkpoint. It skips those that are
// beyond what the checkpoint covers.
func (p *checkpoint) markDone(done map[uint64]finishedRun) (changed bool) {
	var lanes flow.Progress
	if p.Lanes.At != 0 {
		lanes = p.progress()
	}
	for seq, run := range done {
		if lanes.At != 0 && lanes.IsWaiting(seq, run.lane) {
			continue
		}
		if _, marked := p.Marks.lookup(seq, run.kind, run.keyHash); seq <= p.Read || marked {
			continue
		}
		if seq > p.Marks.Kinds[run.kind] {
			continue
		}
		p.Marks.Keys[run.keyHash], changed = keyMark{From: seq + 1}, true
	}
	var open []uint64
	left := map[int]retryState{}
	for i, seq := range p.Open.all {
		if _, finished := done[seq]; finished {
			changed = true
			continue
		}
		if t, tried := p.Tries[i]; tried {
			left[len(open)] = t
		}
		open = append(open, seq)
	}
	p.Open, p.Tries = encodeDeltas(open), left
	return changed
}

// checkpointSubject returns the subject of the partition's checkpoint.
func (d *dispatcher) checkpointSubject() string { return d.layout.checkpointSubject(d.partition) }

// maxRecordBytes returns the size limit of a checkpoint and of the other records that a dispatcher stores.
func (k *Keys) maxRecordBytes() int { return min(natsio.MaxRecordBytes(k.nc), maxCheckpointBytes) }

// warnAboutCheckpoint logs a warning, at most once per warnInterval.
func (d *dispatcher) warnAboutCheckpoint(text string, attrs ...any) {
	if now := time.Now(); !now.Before(d.nextWarning) {
		d.nextWarning = now.Add(warnInterval)
		d.Log.Warn(text, append(attrs, "partition", d.partitionName(d.partition), risk.Attr())...)
	}
}

// isRefused reports whether the server did not store a checkpoint for a reason that only finishing messages can change.
func isRefused(err error) bool { return natsio.IsFull(err) || errors.Is(err, nats.ErrMaxPayload) }

// buildCheckpoint returns the state that a successor needs to resume.
func (d *dispatcher) buildCheckpoint(now time.Time) checkpoint {
	maxBytes := d.maxRecordBytes()
	p := fitSnapshot(maxBytes, func(limit int) checkpoint { return d.scheduler.snapshot(now, limit, maxBytes) })
	if maxBytes < maxCheckpointBytes && (p.horizon() < d.queues.horizon || p.Lanes.Truncated) {
		d.warnAboutCheckpoint("a checkpoint does not fit into max_payload, so a takeover could repeat messages or delay lanes: "+
			"raise max_payload to 1 MiB", "max_payload", d.nc.MaxPayload())
	}
	p.Version, p.Term, p.Fence = 1, d.term.Fence(), d.fence+reservedFences
	p.setFinal(d.queues.final, maxBytes)
	if d.unlistedAfter = 0; p.Read < d.queues.horizon {
		d.unlistedAfter = p.Read
	}
	return p
}

// startCheckpoint stores a checkpoint in the background if the state has changed and a write is due.
func (d *dispatcher) startCheckpoint(now time.Time) {
	d.noticeReconnect()
	// A write that is buffered during a disconnect would overtake confirmPosition.
	if !d.dirty || d.writing || now.Before(d.nextCheckpoint) || d.cursor < d.previous.horizon() || !d.nc.IsConnected() {
		return
	}
	p, revision, reconnects, doubtful := d.buildCheckpoint(now), d.revision, d.reconnects, d.findDoubtfulPosition()
	cost := time.Duration(10*(len(p.Open)+len(p.Marks.Keys))+2*len(d.queues.keys)) * time.Microsecond
	cost += d.scheduler.snapshotCost(p)
	d.dirty, d.writing, d.writeStarted, d.nextCheckpoint = false, true, now, now.Add(checkpointInterval+cost)
	d.loop.Go(func() func() error {
		err := d.confirmPosition(d.ctx, doubtful)
		if err == nil {
			revision, err = d.saveCheckpoint(d.ctx, p, revision)
		}
		return func() error {
			isAnswered := err == nil || isRefused(err)
			d.mayBeRestored = !isAnswered || reconnects != d.reconnects
			return d.handleCheckpointResult(revision, err)
		}
	})
}

// saveCheckpoint stores p if the stored checkpoint has the given revision. It returns the revision that the next write
// must expect, even if this one failed.
func (d *dispatcher) saveCheckpoint(ctx context.Context, p checkpoint, revision uint64) (uint64, error) {
	m := &nats.Msg{Subject: d.checkpointSubject(), Header: nats.Header{"Nats-Rollup": {"sub"}}, Data: encodeJSON(p)}
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	ack, err := write.PublishWatched(limited, d.js, m, write.IfRevision(revision))
	if err == nil {
		return ack.Sequence, nil
	}
	// The revision may have changed because an earlier write of this dispatcher succeeded without a reply.
	stored, ok, err2 := read.Get(ctx, d.nc, d.stream, read.Query{LastBySubj: d.checkpointSubject()})
	if err2 == nil && stored.Seq != revision {
		if ok && decodeJSON[checkpoint](stored.Data).Term != p.Term {
			return revision, dispatch.ErrSuperseded
		}
		if ok && stored.Seq < revision {
			return revision, errRolledBack
		}
		if !ok {
			if err := d.confirmEpoch(ctx); err != nil {
				return revision, err
			}
		}
		revision = stored.Seq // 0 if the stream was purged
	}
	return revision, err
}

// handleCheckpointResult applies the result of startCheckpoint. It returns an error if the dispatcher must stop.
func (d *dispatcher) handleCheckpointResult(revision uint64, err error) error {
	d.writing, d.revision, d.storageFull = false, revision, isRefused(err)
	if errors.Is(err, dispatch.ErrSuperseded) || errors.Is(err, errRolledBack) {
		return err
	}
	if d.storageFull {
		d.warnAboutCheckpoint("cannot store a checkpoint; deleting finished messages instead", "err", err)
	}
	d.dirty = d.dirty || err != nil
	return nil
}
