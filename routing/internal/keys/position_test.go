package keys

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// idleDispatcher returns a dispatcher of partition 3 whose loop the test runs by hand.
func idleDispatcher(t *testing.T, n *node) *dispatcher {
	natstest.Eventually(t, "the node dispatches", func() bool { return n.dispatchers[3].Load() != nil })
	n.Close()
	stored, revision, err := n.progressOf(t, 3)
	if err != nil {
		t.Fatal(err)
	}
	loop := dispatch.NewLoop(t.Context(), 0)
	t.Cleanup(loop.Stop)
	d := ofKeys(&dispatcher{
		Keys: n.Keys, partition: 3, term: term{t.Context(), stored.Term}, loop: loop, ctx: loop.Context(), revision: revision,
	})
	if d.epoch, err = d.readEpoch(t.Context()); err != nil {
		t.Fatal(err)
	}
	return d
}

// NATS loses a message that was read, and stores two new ones before the next checkpoint. The first reuses its sequence.
func TestNewMessagesDoNotHideALostOne(t *testing.T) {
	n := newLab(t).join(t, "n", nil)
	d := idleDispatcher(t, n)
	key := keysOf(3, 1)[0]
	n.send(t, key, "reuses the sequence")
	n.send(t, key, "follows")
	last, _, err := read.Get(t.Context(), n.nc, n.stream, read.Query{LastBySubj: d.subject()})
	if err != nil {
		t.Fatal(err)
	}
	d.cursor, d.lastRead = last.Seq-1, position{last.Seq - 1, last.Time.Add(-time.Minute)}
	d.reconnects++
	d.noticeReconnect()

	d.handleFeedMessage(&nats.Msg{Header: nats.Header{
		msgstore.HeaderKey:  {key},
		msgstore.HeaderKind: {"k"},
		nats.JSSequence:     {strconv.FormatUint(last.Seq, 10)},
		nats.JSLastSequence: {strconv.FormatUint(last.Seq-1, 10)},
		nats.JSTimeStamp:    {last.Time.Format(time.RFC3339Nano)},
	}})
	if err := d.handleRead([]read.Message{last}, nil); err != nil {
		t.Fatal(err)
	}
	if d.lastSeen != last.Seq || d.cursor == last.Seq {
		t.Fatalf("it has seen %d and read %d, want %d to be seen but not read", d.lastSeen, d.cursor, last.Seq)
	}
	d.startCheckpoint(time.Now())
	if err := receive(t, d.loop.Results())(); !errors.Is(err, errRolledBack) {
		t.Errorf("the checkpoint returns %v, want %v", err, errRolledBack)
	}
}

func TestMissingCheckpointStopsADispatcherOnlyInANewStream(t *testing.T) {
	n := newLab(t).join(t, "n", nil)
	d := idleDispatcher(t, n)
	stream, err := n.js.Stream(t.Context(), n.stream)
	if err == nil {
		err = stream.Purge(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	if revision, err := d.saveCheckpoint(t.Context(), checkpoint{}, d.revision); revision != 0 || errors.Is(err, errRolledBack) {
		t.Errorf("after a purge, it expects revision %d (%v), want 0", revision, err)
	}
	d.epoch--
	if _, err := d.saveCheckpoint(t.Context(), checkpoint{}, d.revision); !errors.Is(err, errRolledBack) {
		t.Errorf("in a new stream, it returns %v, want %v", err, errRolledBack)
	}
}

func TestTakeoverGivesUpOnALostRequest(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		k := newLab(t).join(t, "n", nil).lanesOf("k")
		_, err := k.nc.Subscribe("silent.>", func(*nats.Msg) {})
		if err == nil {
			k.js, err = jetstream.NewWithAPIPrefix(k.nc, "silent")
		}
		if err != nil {
			t.Fatal(err)
		}
		loop := dispatch.NewLoop(t.Context(), 0)
		defer loop.Stop()
		defer time.AfterFunc(time.Minute, loop.Stop).Stop()
		if _, err := (&dispatcher{Keys: k}).readEpoch(loop.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the request returns %v, want a timeout", err)
		}
	})
}
