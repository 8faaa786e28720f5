package state

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// ErrNotFound means that a store has no value for the key.
var ErrNotFound = outcome.WithStatus(http.StatusNotFound, "not found")

// Store keeps a value of type T for each key. All nodes that open the same name share the values.
//
// A key is any text. A value is stored as JSON in a JetStream KV bucket, so other programs can read it.
type Store[T any] struct{ bucket bucket }

// Open returns the store with a name, which consists of 1 to 64 of A-Z a-z 0-9 _ -. It creates the KV bucket if there is
// none, as Node.Provision does. Call it before or after Join, and on any number of nodes at once.
//
// The error wraps cluster.ErrDenied, ErrMissing, ErrDiffers, ErrNoJetStream or ErrServerTooOld, or says why ctx ended.
func Open[T any](ctx context.Context, n *cluster.Node, name string) (*Store[T], error) {
	if err := wire.CheckStore(name); err != nil {
		return nil, fmt.Errorf("state: open: %w", err)
	}
	js, err := jetstream.New(n.Conn())
	if err != nil {
		return nil, fmt.Errorf("state: open %s: %w", name, err)
	}
	names := wire.Cluster(n.Cluster())
	kv := names.StateBucket(name)
	s := &Store[T]{bucket{
		nc: n.Conn(), js: js, name: string(kv), stream: kv.Stream(), subject: kv.KeySubject(""),
		feed: names.StateFeedSubject(name, ""),
	}}
	if err := n.Provision(ctx, s.bucket.config()); err != nil {
		return nil, fmt.Errorf("state: open %s: %w", name, err)
	}
	return s, nil
}

// Get returns the value of a key. The error wraps ErrNotFound if there is none.
func (s *Store[T]) Get(ctx context.Context, key string) (value T, err error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	subject, err := s.bucket.of(key)
	if err != nil {
		return value, s.failed("get", key, err)
	}
	m, err := s.bucket.get(ctx, subject)
	if err == nil && gone(m) {
		err = ErrNotFound
	}
	if err == nil {
		value, err = decode[T](m)
	}
	return value, s.failed("get", key, err)
}

// Update changes the value of a key and returns the new one. change gets the stored value, or the zero value if there is
// none. It runs again if others have changed the value meanwhile, so let it do nothing else.
//
// If change returns an error, Update returns it and changes nothing. Otherwise, the error wraps cluster.ErrUnknown if the
// value may have changed. After any other error, it has not: see ErrFenced, cluster.ErrFull and cluster.ErrTooLarge.
func (s *Store[T]) Update(ctx context.Context, key string, change func(value *T) error, opts ...Option) (T, error) {
	var value, none T
	var refused error // by change
	err := s.edit(ctx, key, opts, func(old streams.Message, again bool) (data []byte, err error) {
		if value, err = decode[T](old); err != nil || again {
			return nil, err
		}
		if refused = change(&value); refused != nil {
			return nil, refused
		}
		return json.Marshal(&value)
	})
	switch {
	case refused != nil:
		return none, refused
	case err != nil:
		return none, s.failed("update", key, err)
	}
	return value, nil
}

// Delete removes the value of a key, if there is one. The errors are those of Update.
func (s *Store[T]) Delete(ctx context.Context, key string, opts ...Option) error {
	return s.failed("delete", key, s.edit(ctx, key, opts, func(streams.Message, bool) ([]byte, error) { return nil, nil }))
}

func (s *Store[T]) edit(ctx context.Context, key string, opts []Option, edit edit) error {
	subject, err := s.bucket.of(key)
	if err != nil {
		return err
	}
	return s.bucket.change(ctx, subject, opts, edit)
}

// decode returns the value in m, or the zero value if there is none.
func decode[T any](m streams.Message) (value T, err error) {
	if !gone(m) {
		err = json.Unmarshal(m.Data, &value)
	}
	return value, err
}

func (s *Store[T]) failed(verb, key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("state: %s %q in bucket %s: %w", verb, key, s.bucket.name, err)
}
