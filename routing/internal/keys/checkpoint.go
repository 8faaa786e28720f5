package keys

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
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
	// Read is the last sequence that the dispatcher has read. All messages up to it are done, except those in Open.
	Read uint64    `json:"read"`
	Open seqDeltas `json:"open,omitempty"`
	// Tries holds the retry state of open messages, keyed by index into Open.
	Tries map[int]retryState `json:"tries,omitempty"`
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

// setOpen records the unfinished messages and their retry state.
func (p *checkpoint) setOpen(open []*message, now time.Time) {
	seqs := make([]uint64, len(open))
	p.Tries = nil
	for i, m := range open {
		seqs[i] = m.seq
		if m.failures+m.crashes > 0 {
			if p.Tries == nil {
				p.Tries = map[int]retryState{}
			}
			p.Tries[i] = retryState{m.failures, m.crashes, int(max(m.retryAt.Sub(now), 0).Milliseconds())}
		}
	}
	p.Open = encodeDeltas(seqs)
}

// markDone removes finished messages from Open and reports whether any of them was listed.
func (p *checkpoint) markDone(done map[uint64]bool) (changed bool) {
	var open []uint64
	left := map[int]retryState{}
	for i, seq := range p.Open.all {
		if done[seq] {
			changed = true
			continue
		}
		if t, ok := p.Tries[i]; ok {
			left[len(open)] = t
		}
		open = append(open, seq)
	}
	p.Open, p.Tries = encodeDeltas(open), left
	return changed
}

// checkpointSubject returns the subject of the partition's checkpoint.
func (d *dispatcher) checkpointSubject() string { return d.Keys.checkpointSubject(d.partition) }

// buildCheckpoint returns the state that a successor needs to resume.
func (d *dispatcher) buildCheckpoint(now time.Time) checkpoint {
	p := checkpoint{Version: 1, Term: d.term.Fence(), Fence: d.fence + reservedFences, Read: d.cursor}
	p.setOpen(d.queues.compact(), now)
	return p
}

// startCheckpoint stores a checkpoint in the background if the state has changed and a write is due.
func (d *dispatcher) startCheckpoint(now time.Time) {
	if c := d.nc.Stats().Reconnects; c != d.reconnects { // a write detects whether the stream was rolled back
		d.reconnects, d.dirty = c, true
	}
	if !d.dirty || d.writing || now.Before(d.nextCheckpoint) || d.cursor < d.previous.Read {
		return
	}
	p, revision := d.buildCheckpoint(now), d.revision
	d.dirty, d.writing, d.nextCheckpoint = false, true,
		now.Add(checkpointInterval+time.Duration(len(p.Open))*10*time.Microsecond)
	d.runAsync(func() func() error {
		revision, err := d.saveCheckpoint(d.ctx, p, revision)
		return func() error { return d.handleCheckpointResult(revision, err) }
	})
}

// saveCheckpoint stores p if the stored checkpoint has the given revision. It returns the revision that the next write
// must expect, even if this one failed.
func (d *dispatcher) saveCheckpoint(ctx context.Context, p checkpoint, revision uint64) (uint64, error) {
	m := &nats.Msg{Subject: d.checkpointSubject(), Header: nats.Header{"Nats-Rollup": {"sub"}}, Data: encodeJSON(p)}
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	ack, err := d.js.PublishMsg(limited, m,
		jetstream.WithExpectLastSequencePerSubject(revision), jetstream.WithRetryAttempts(0))
	if err == nil {
		return ack.Sequence, nil
	}
	// The revision may have changed because an earlier write of this dispatcher succeeded without a reply.
	stored, ok, err2 := streams.Get(ctx, d.nc, d.stream, streams.Query{LastBySubj: d.checkpointSubject()})
	if err2 == nil && stored.Seq != revision {
		if ok && decodeJSON[checkpoint](stored.Data).Term != p.Term {
			return revision, errSuperseded
		}
		if ok && stored.Seq < revision {
			return revision, errRolledBack
		}
		revision = stored.Seq // 0 if the stream was purged
	}
	return revision, err
}

// handleCheckpointResult applies the result of startCheckpoint. It returns an error if the dispatcher must stop.
func (d *dispatcher) handleCheckpointResult(revision uint64, err error) error {
	d.writing, d.revision, d.storageFull = false, revision, isStorageFull(err)
	if errors.Is(err, errSuperseded) || errors.Is(err, errRolledBack) {
		return err
	}
	d.dirty = d.dirty || err != nil
	return nil
}

// errCodeAccountFull is the JetStream error code for an account that has exceeded its storage limit.
const errCodeAccountFull = 10002

// isStorageFull reports whether the server rejected a write because the stream or the account is full.
func isStorageFull(err error) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	// Other 400s are revision conflicts.
	return ok && (api.Code != http.StatusBadRequest || api.ErrorCode == errCodeAccountFull)
}
