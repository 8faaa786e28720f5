package keys

import (
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/request"
)

// joinWithLanes returns a node's access to the lanes of a kind that no node serves. They hold one message.
func joinWithLanes(t *testing.T) *Keys {
	l := newLab(t)
	n := l.join(t, "a", nil)
	sender, err := msgstore.Open(t.Context(), n.nc, msgstore.Config{Cluster: "test", Node: "a", Streams: l.options, Lanes: true})
	if err == nil {
		err = sender.Send(t.Context(), msgstore.Message{To: msgstore.Lane, Kind: "gone"})
	}
	if err != nil {
		t.Fatal(err)
	}
	return n.lanesOf("gone")
}

// planSuccessor returns a function that stores records as the next dispatcher would, and one that checks that they remain.
func planSuccessor(t *testing.T, k *Keys, subjects ...string) (store, check func()) {
	js := k.js
	store = func() {
		for _, subject := range subjects {
			if _, err := js.Publish(t.Context(), subject, []byte("successor")); err != nil {
				t.Error(err)
			}
		}
	}
	return store, func() {
		for _, subject := range subjects {
			if m, _, err := read.Get(t.Context(), k.nc, k.stream, read.Query{LastBySubj: subject}); string(m.Data) != "successor" {
				t.Errorf("%s has %q (%v), want the record of the successor", subject, m.Data, err)
			}
		}
	}
}

func TestLateDrainKeepsTheRecordsOfTheNextDispatcher(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		k := joinWithLanes(t)
		store, check := planSuccessor(t, k, k.checkpointSubject(0),
			k.names.LaneRecordSubject(k.kind, wire.LaneFull), k.names.LaneRecordSubject(k.kind, wire.LaneIndex))
		view := k.View()
		k.View = func() *members.View { // The drain consults the view between its reads and its purges.
			store()
			return view
		}
		if err := k.drainLanes(t.Context(), k.kind, time.Now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		check()
	})
}

// overtakenJetStream calls overtake when a write asks for the connection.
type overtakenJetStream struct {
	jetstream.JetStream
	overtake func()
}

func (j overtakenJetStream) Conn() *nats.Conn {
	j.overtake()
	return j.JetStream.Conn()
}

func TestLateListOfFullLanesDoesNotReplaceTheNextOne(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		k := joinWithLanes(t)
		store, check := planSuccessor(t, k, k.names.LaneRecordSubject(k.kind, wire.LaneFull))
		k.js = overtakenJetStream{k.js, sync.OnceFunc(store)}
		loop := dispatch.NewLoop(t.Context(), 0)
		defer loop.Wait()
		d := &dispatcher{Keys: k, loop: loop, ctx: loop.Context(), lanes: &laneDispatch{laneQueues: &laneQueues{fullChanged: true}}}
		d.startFullWrite(time.Now())
		<-loop.Results()
		check()
	})
}

// The local runs imply that earlier messages are done, so a backup must not get them without the effects of those.
func TestBackupHoldsTheLocalRuns(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		d := &dispatcher{Keys: joinWithLanes(t), ctx: t.Context()}
		hold := write.BeginHold(d.nc)
		defer hold.End()
		d.persistLocalRun(assignment{Seq: 2}, request.Node{})
		if !hold.HasEnded() {
			t.Error("the local runs were stored during the hold")
		}
		if runs, err := d.loadCrashCounts(nil); runs[2] != 1 {
			t.Errorf("the stored runs are %v (%v)", runs, err)
		}
	})
}
