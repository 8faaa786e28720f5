package store

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
	protocol "github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// A lock that nobody has is no message at all. So a thousand names that are used once leave nothing
// behind, and a node that expects no message takes a free name with one request.

// Lock writes who has a lock if its revision is the expected one, and returns the new revision. It returns 0 if it
// is another one, or if the store has taken this write before.
func (s *Store) Lock(ctx context.Context, key string, h wire.Holder, expected, attempt uint64) (revision uint64, err error) {
	id := fmt.Sprintf("%s.%d.%d.%d", h.Node, h.Incarnation, attempt, expected)
	revision, err = s.publish(ctx, s.locks, key, h.Encode(), 0, jetstream.WithExpectLastSequencePerSubject(expected), jetstream.WithMsgID(id))
	if streams.Changed(err) {
		return 0, nil
	}
	return revision, err
}

// Holder reads who has a lock from the leader of the bucket.
func (s *Store) Holder(ctx context.Context, key string) (wire.Holder, error) {
	c, _, err := s.leader(ctx, s.locks, streams.Query{LastBySubj: wire.Key(s.locks, key)})
	return c.Holder(), err
}

// Locks yields all locks, with their keys as subjects.
func (s *Store) Locks(ctx context.Context) iter.Seq2[streams.Message, error] {
	return func(yield func(streams.Message, error) bool) {
		for m, err := range streams.All(ctx, s.nc, wire.Stream(s.locks), streams.Query{Seq: 1, NextBySubj: ">"}) {
			m.Subject = strings.TrimPrefix(m.Subject, wire.Key(s.locks, ""))
			if !yield(m, err) {
				return
			}
		}
	}
}

// Unlock gives a lock back if it still has that revision, and tells those who wait for it.
func (s *Store) Unlock(ctx context.Context, key string, revision uint64) error {
	ctx, cancel := s.limit(ctx, requestLimit)
	defer cancel()
	// If it has another revision, or none, nothing changes.
	if _, err := streams.Delete(ctx, s.nc, wire.Stream(s.locks), revision); err != nil {
		return err
	}
	return s.nc.Publish(s.cluster.Taken(key), nil)
}

// FollowLocks delivers who has a lock, or the locks of a name, each time that this changes, until stop is called. Some
// changes may be missing. It does not wait for the server, which takes the requests of a connection one after the other.
func (s *Store) FollowLocks(keys string, feed chan *nats.Msg) (stop func(), err error) {
	if strings.HasPrefix(keys, protocol.InternalLockPrefix) { // those of this library are few
		return s.hub.Subscribe(s.cluster.Taken(protocol.InternalLockPrefix+">"), s.cluster.Taken(keys), feed)
	}
	sub, err := s.nc.ChanSubscribe(s.cluster.Taken(keys), feed)
	return func() { _ = sub.Unsubscribe() }, err
}
