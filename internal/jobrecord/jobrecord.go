// Package jobrecord changes the state of a job when something other than package jobs decides the fate of its message,
// so that the record and the message agree. Package jobs owns the record; this package keeps every field that it does
// not set.
package jobrecord

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// The states of package jobs.
const (
	Waiting = "waiting"
	Running = "running"
	Failed  = "failed"
)

// Record is the part of a job's record that Store.Update can change.
type Record struct {
	State string `json:"state"`
	Error string `json:"error"`
	Code  int    `json:"code"`
}

// Store updates the job records of a cluster.
type Store struct {
	NC      *nats.Conn
	Cluster wire.Cluster

	checked, denied atomic.Bool // The NATS user of a program without jobs may have no access to their bucket.
}

// Update applies change to the record of a job with a compare-and-swap, and reports whether it has stored the result.
// It does nothing if change returns false, if no job has this kind and ID, or if the NATS user has no access to jobs.
// If the change ends the job, Update wakes the jobs that wait for it.
func (s *Store) Update(ctx context.Context, kind, id string, change func(*Record) bool) (bool, error) {
	if id == "" || !s.mayAccess(ctx) {
		return false, nil
	}
	for {
		changed, err := s.updateOnce(ctx, kind, id, change)
		switch {
		case errors.Is(err, streams.ErrDenied):
			s.denied.Store(true)
			return false, nil
		case streams.Code(err) == jetstream.JSErrCodeStreamNotFound:
			return false, nil
		case !streams.IsRevisionConflict(err):
			return changed, err
		}
	}
}

// mayAccess asks the server once, because a denied request would be logged as a violation and time out.
func (s *Store) mayAccess(ctx context.Context) bool {
	if !s.checked.Load() {
		need := []string{"$JS.API.STREAM.MSG.GET." + s.Cluster.Stream(wire.Jobs), s.Cluster.KeySubject(wire.Jobs, "*")}
		s.denied.Store(streams.CheckPermissions(ctx, s.NC, need, nil) != nil)
		s.checked.Store(true)
	}
	return !s.denied.Load()
}

func (s *Store) updateOnce(ctx context.Context, kind, id string, change func(*Record) bool) (bool, error) {
	subject := s.Cluster.KeySubject(wire.Jobs, wire.JobKey(id))
	m, _, err := streams.Get(ctx, s.NC, s.Cluster.Stream(wire.Jobs), streams.Query{LastBySubj: subject})
	if err != nil || len(m.Data) == 0 {
		return false, err
	}
	var stored struct {
		Record
		Kind string `json:"kind"`
	}
	var fields map[string]json.RawMessage
	if err := cmp.Or(json.Unmarshal(m.Data, &stored), json.Unmarshal(m.Data, &fields)); err != nil {
		return false, err
	}
	if stored.Kind != kind || !change(&stored.Record) {
		return false, nil
	}
	changed, _ := json.Marshal(stored.Record) // Strings and numbers always encode.
	if err := json.Unmarshal(changed, &fields); err != nil {
		return false, err
	}
	delete(fields, "waits_for") // Whatever has happened to the message, it is not a timer anymore.
	data, err := json.Marshal(fields)
	if err != nil {
		return false, err
	}
	js, err := jetstream.New(s.NC)
	if err != nil {
		return false, err
	}
	writeCtx, cancel := context.WithTimeout(ctx, streams.RequestTimeout)
	defer cancel()
	out := &nats.Msg{Subject: subject, Header: nats.Header{}, Data: data}
	if ttl := m.Header.Get(jetstream.MsgTTLHeader); ttl != "" {
		out.Header.Set(jetstream.MsgTTLHeader, ttl)
	}
	_, err = js.PublishMsg(writeCtx, out, jetstream.WithExpectLastSequencePerSubject(m.Seq), jetstream.WithRetryAttempts(0))
	if err == nil && (stored.State == Failed || stored.State == canceled) {
		s.wakeWaiters(ctx, fields["steps"])
	}
	return err == nil, streams.ExplainTimeout(s.NC, err, subject)
}

// Fail marks an unfinished job as failed because its message becomes a dead letter.
func (s *Store) Fail(ctx context.Context, kind, id, reason string) error {
	_, err := s.Update(ctx, kind, id, func(r *Record) bool {
		unfinished := r.State == Waiting || r.State == Running
		*r = Record{State: Failed, Error: reason, Code: http.StatusInternalServerError}
		return unfinished
	})
	return err
}

// undoTimeout limits how long Replay tries to restore a record.
const undoTimeout = 5 * time.Second

// Replay marks a job whose message is a dead letter as waiting, and calls resend. If that fails, the job has failed
// again. The record is written first, because a handler that has already started would take the write for a takeover.
//
// A record that cannot be updated does not prevent the replay, because the job's next attempt rewrites it.
func (s *Store) Replay(ctx context.Context, kind, id string, resend func() error) error {
	var before Record
	reopened, _ := s.Update(ctx, kind, id, func(r *Record) bool {
		before = *r
		r.State, r.Code = Waiting, 0
		return before.State == Failed && before.Code >= http.StatusInternalServerError // A rejection is final.
	})
	err := resend()
	if err != nil && reopened {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
		defer cancel()
		_, _ = s.Update(ctx, kind, id, func(r *Record) bool {
			untouched := r.State == Waiting
			*r = before
			return untouched
		})
	}
	return err
}
