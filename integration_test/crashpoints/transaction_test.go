//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
	stores "github.com/catga/catga-go/state"
)

func TestTransactionIsWholeAtEveryCrashPoint(t *testing.T) {
	for name, s := range map[string]setup{
		"plain":     {},
		"encrypted": {Key: "secret"},
		"first key": {NextKey: "secret"},
		"next key":  {Key: "secret", NextKey: "another"},
	} {
		s.Servers = 1
		s.Transacts = true
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testCrashPoints(t, s)
		})
	}
}

func TestClusteredTransactionIsWholeAtEveryCrashPoint(t *testing.T) {
	testCrashPoints(t, setup{Servers: 3, Transacts: true})
}

const (
	storeName = "accounts"
	briefTTL  = 50 * time.Millisecond
)

// transactionSteps end with the removal of a session by the server, after which only its overwritten value is on the disk
// without a tombstone, and the last transaction looks unfinished.
var transactionSteps = []step{
	{"start", (*program).start, content{}},
	{"fill", replaceAll("a b c guard", "a=1 b=1 c=1 guard=1"), content{messages: "a=1 b=1 c=1 guard=1"}},
	{"transact", replaceAll("a b c d guard", "a=2 c=2 d=2 guard=1"), content{messages: "a=2 c=2 d=2 guard=1"}},
	{"expire", replaceAll("a c d guard session", "a=3 c=3 d=3 session=3", "d", "session"), content{messages: "a=3 c=3"}},
	{"expire again", replaceAll("a c session", "a=4 c=4 session=4", "session"), content{messages: "a=4 c=4"}},
	{"collect", (*program).awaitRemovedSession, content{messages: "a=4 c=4"}},
}

func (p *program) withStore(ctx context.Context, use func(*stores.Store[string]) error) error {
	node := must(cluster.New(p.running[0].Conn(), cluster.Config{Cluster: "shop", Log: p.log}))
	defer node.Close()

	store, err := stores.Open[string](ctx, node, storeName)
	if err != nil {
		return err
	}
	return use(store)
}

// replaceAll returns a transaction that leaves only the given pairs of its keys. The step ends when the brief keys have expired.
func replaceAll(keys, pairs string, brief ...string) func(*program, context.Context) error {
	want := map[string]string{}
	for pair := range strings.FieldsSeq(pairs) {
		key, value, _ := strings.Cut(pair, "=")
		want[key] = value
	}

	replace := func(tx *stores.Tx[string]) error {
		for key := range strings.FieldsSeq(keys) {
			old, _ := tx.Get(key) // Any error but ErrNotFound fails the run.
			switch value, hasValue := want[key]; {
			case !hasValue:
				tx.Delete(key)
			case slices.Contains(brief, key):
				tx.Set(key, value, stores.TTL(briefTTL))
			case value != old:
				tx.Set(key, value, stores.Permanent())
			}
		}
		return nil
	}

	return func(p *program, ctx context.Context) error {
		err := retry(ctx, func(ctx context.Context) error {
			return p.withStore(ctx, func(s *stores.Store[string]) error { return s.Transact(ctx, replace) })
		})
		time.Sleep(briefTTL) // The brief keys expire.
		return err
	}
}

func (p *program) awaitRemovedSession(ctx context.Context) error {
	bucket := wire.Cluster("shop").StateBucket(storeName)
	return retry(ctx, func(ctx context.Context) error {
		stream, err := p.js.Stream(ctx, bucket.Stream())
		if err != nil {
			return err
		}

		m, err := stream.GetLastMsgForSubject(ctx, bucket.KeySubject("session"))
		hasTombstone := err == nil && len(m.Data) == 0 // A reader was faster than the server.
		if hasTombstone || errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil
		}
		return errors.Join(errors.New("the server still has the session"), err)
	})
}

// readStore returns the pairs of the state store.
func (p *program) readStore(ctx context.Context) (content, error) {
	time.Sleep(2 * briefTTL) // A transaction that the start has completed has new timestamps.

	var pairs []string
	err := p.withStore(ctx, func(s *stores.Store[string]) error {
		values, err := s.All(ctx)
		for _, key := range slices.Sorted(maps.Keys(values)) {
			pairs = append(pairs, key+"="+values[key])
		}
		return err
	})
	return content{messages: strings.Join(pairs, " ")}, err
}

// checkStoreReplica compares the victim's replica of the state store with the leader's.
func (p *program) checkStoreReplica(ctx context.Context) error {
	name := wire.Cluster("shop").StateBucket(storeName).Stream()
	stream, err := p.js.Stream(ctx, name)
	if err != nil {
		return err
	}

	got, count, err := p.readReplica(ctx, name)
	if err != nil {
		return err
	}

	want := stream.CachedInfo().State
	if count != want.Msgs || got.lastSeq != want.LastSeq {
		return fmt.Errorf("the replica has %d messages up to %d, want %d up to %d", count, got.lastSeq, want.Msgs, want.LastSeq)
	}
	return nil
}
