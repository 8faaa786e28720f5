// Package store reads and writes the two buckets of a cluster. It has no rules.
//
// It does not use the KV API of nats.go: Put and Update remove the TTL of a key, and a
// watcher is a consumer, which stays blind for 11 s or more after its server has died.
package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsconn"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
	protocol "github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

const (
	requestLimit = 2 * time.Second
	readLimit    = 10 * time.Minute // with less than requestLimit between two changes
	flushLimit   = 15 * time.Second // a server to which a thousand members come at once is slow
	pageSize     = 1000             // how many changes are read at a time
	markerTTL    = 10 * time.Minute // the mark of a key that was deleted or has expired
)

// Store is the three buckets: the records of the members, their heartbeats, and who has a lock.
type Store struct {
	nc                    *nats.Conn
	js                    jetstream.JetStream
	hub                   *natsconn.Hub
	cluster               wire.Cluster
	records, beats, locks string // names of the buckets
	replicas              int
	mustExist             bool
}

// New returns the store of a cluster. It sends nothing. If the buckets do not exist, it makes
// them with that many replicas, unless they must exist.
func New(nc *nats.Conn, cluster wire.Cluster, replicas int, mustExist bool) *Store {
	js, _ := jetstream.New(nc) // fails because of options only
	return &Store{nc: nc, js: js, hub: natsconn.NewHub(nc), cluster: cluster, records: cluster.Records(), beats: cluster.Heartbeats(), locks: cluster.Locks(), replicas: replicas, mustExist: mustExist}
}

// Create makes the buckets if they do not exist, and checks them if they do. Revisions grow
// even if a bucket is lost and made again: they begin at the time since 1970.
func (s *Store) Create(ctx context.Context) error {
	configure := func(bucket protocol.Stream, contents string, maxBytes int64) jetstream.StreamConfig {
		return protocol.Cluster(s.cluster).StreamConfig(bucket, jetstream.StreamConfig{
			Description: contents + " of the Catga cluster " + string(s.cluster),
			Discard:     jetstream.DiscardNew, MaxMsgsPerSubject: 1, MaxMsgs: -1, MaxBytes: maxBytes, AllowRollup: true, AllowDirect: true,
		})
	}
	records := configure(protocol.Members, "members", 64<<20)
	records.AllowMsgTTL, records.SubjectDeleteMarkerTTL = true, markerTTL
	beats := configure(protocol.Heartbeats, "heartbeats", 16<<20)
	beats.AllowMsgTTL, beats.SubjectDeleteMarkerTTL = true, markerTTL
	locks := configure(protocol.Locks, "locks", 16<<20)
	records.FirstSeq = uint64(time.Now().UnixMilli())
	locks.FirstSeq = uint64(time.Now().UnixMicro()) // a cluster may take thousands of locks in a second
	return streams.Ensure(ctx, s.nc, streams.Options{Replicas: s.replicas, NoProvision: s.mustExist}, records, beats, locks)
}

// limit ends a request after a time, or if the connection is lost, and the answer with it.
func (s *Store) limit(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, d)
	lost, ended := s.nc.StatusChanged(nats.RECONNECTING), make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-lost:
			cancel()
		case <-ctx.Done():
		}
		s.nc.RemoveStatusListener(lost)
	}()
	return ctx, func() { cancel(); <-ended }
}

// Put writes the record of a node if its revision is the expected one. 0 means that there is
// none. A record with a TTL expires.
func (s *Store) Put(ctx context.Context, id string, data []byte, ttl time.Duration, expected uint64) error {
	_, err := s.publish(ctx, s.records, wire.RecordKey(id), data, ttl, jetstream.WithExpectLastSequencePerSubject(expected))
	return err
}

// Beat writes a heartbeat.
func (s *Store) Beat(ctx context.Context, id string, h wire.Heartbeat) error {
	data, _ := json.Marshal(h) // strings only
	_, err := s.publish(ctx, s.beats, wire.HeartbeatKey(id), data, wire.HeartbeatTTL)
	return err
}

// publish writes a key and returns its revision.
func (s *Store) publish(ctx context.Context, bucket, key string, data []byte, ttl time.Duration, opts ...jetstream.PublishOpt) (uint64, error) {
	ctx, cancel := s.limit(ctx, requestLimit)
	defer cancel()
	msg := &nats.Msg{Subject: wire.Key(bucket, key), Data: data, Header: nats.Header{}}
	if ttl > 0 {
		msg.Header.Set(jetstream.MsgTTLHeader, strconv.Itoa(int(ttl/time.Second)))
	}
	ack, err := s.js.PublishMsg(ctx, msg, append(opts, jetstream.WithExpectStream(wire.Stream(bucket)), jetstream.WithRetryAttempts(0))...)
	switch {
	case errors.Is(err, nats.ErrMaxPayload):
		return 0, fmt.Errorf("%w: the NATS server takes messages up to %d bytes", outcome.ErrTooLarge, s.nc.MaxPayload())
	case err != nil:
		return 0, streams.Unanswered(s.nc, err, msg.Subject)
	case ack.Duplicate:
		return 0, nil
	}
	return ack.Sequence, nil
}

// Get reads the record of a node from the leader of the bucket. Like all reads it makes the
// buckets if they do not exist.
func (s *Store) Get(ctx context.Context, id string) (wire.Change, error) {
	c, _, err := s.leader(ctx, s.records, streams.Query{LastBySubj: wire.Key(s.records, wire.RecordKey(id))})
	c.ID = id
	return c, err
}

// LastBeat reads the heartbeat of a member, or the zero Heartbeat if there is none.
func (s *Store) LastBeat(ctx context.Context, id string) (h wire.Heartbeat, err error) {
	c, _, err := s.leader(ctx, s.beats, streams.Query{LastBySubj: wire.Key(s.beats, wire.HeartbeatKey(id))})
	_ = json.Unmarshal(c.Data, &h)
	return h, err
}

// Read returns the last change of each record from a revision on, in order.
func (s *Store) Read(ctx context.Context, from uint64) (changes []wire.Change, err error) {
	ctx, cancel := s.limit(ctx, readLimit)
	defer cancel()
	for m, err := range streams.All(ctx, s.nc, wire.Stream(s.records), streams.Query{Seq: from, NextBySubj: ">", Batch: pageSize}) {
		if streams.Code(err) == jetstream.JSErrCodeStreamNotFound {
			return nil, s.Create(ctx)
		}
		if err != nil {
			return nil, err
		}
		changes = append(changes, change(m))
	}
	return changes, nil
}

// leader asks the leader of a bucket for one message. It returns false if there is none.
func (s *Store) leader(ctx context.Context, bucket string, q streams.Query) (c wire.Change, ok bool, err error) {
	limited, cancel := s.limit(ctx, requestLimit)
	defer cancel()
	m, ok, err := streams.Get(limited, s.nc, wire.Stream(bucket), q)
	if streams.Code(err) == jetstream.JSErrCodeStreamNotFound {
		return c, false, s.Create(ctx)
	}
	if err != nil || !ok {
		return c, false, err
	}
	return change(m), true, nil
}

// Follow delivers the changes to a channel as the server republishes them. Some may be
// missing: these are core messages.
func (s *Store) Follow(ctx context.Context, feed chan *nats.Msg) (*nats.Subscription, error) {
	sub, err := s.nc.ChanSubscribe(s.cluster.Feed(wire.RecordKey("*")), feed)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	if err = s.nc.FlushWithContext(ctx); err == nil {
		err = streams.SubscribeDenied(s.nc, sub.Subject)
	}
	if err != nil {
		_ = sub.Unsubscribe()
	}
	return sub, err
}

// Change reads a message of Follow or FollowLocks.
func Change(msg *nats.Msg) wire.Change {
	m := streams.Received(msg)
	m.Subject = msg.Subject // a node that gives a lock back has published it itself
	return change(m)
}

func change(m streams.Message) wire.Change {
	c := wire.Change{ID: wire.Last(m.Subject), Revision: m.Seq, Data: m.Data}
	if m.Header.Get("KV-Operation") != "" || m.Header.Get(jetstream.MarkerReasonHeader) != "" {
		c.Data = nil // deleted or expired
	}
	return c
}
