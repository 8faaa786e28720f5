package kvregistry

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
)

// runSiteOnDisk is like runSite for a server that can crash.
func runSiteOnDisk(t *testing.T, test func(site)) {
	natstest.Bubble(t, func(t *testing.T) {
		server, err := testbed.Start(t.Context(), testbed.Config{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(server.Close)
		test(site{t, server})
	})
}

func (s site) crashServer() {
	s.t.Helper()
	synctest.Wait()
	if err := s.server.Crash(); err != nil {
		s.t.Fatal(err)
	}
	if err := s.server.Resume(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

// isRecorded reports whether the bucket has a record of the lock "name".
func (s site) isRecorded() bool {
	s.t.Helper()
	c := wire.Cluster("test")
	query := `{"last_by_subj": "` + c.KeySubject(wire.Locks, "name.0") + `"}`
	reply, err := s.server.Conn().Request("$JS.API.STREAM.MSG.GET."+c.Stream(wire.Locks), []byte(query), time.Second)
	if err != nil {
		s.t.Fatal(err)
	}
	return !strings.Contains(string(reply.Data), "no message found")
}

func TestNodeNeverOverwritesItsOwnRecord(t *testing.T) {
	natstest.Heavy(t)
	isWrite := testbed.MatchBucket("test", wire.Locks)
	isDeletion := func(p testbed.Publish) bool { return strings.HasPrefix(p.Subject, "$JS.API.STREAM.MSG.DELETE.") }
	lostRelease := testbed.Trap{Match: isDeletion, Effect: testbed.LoseRequest}
	lostGrant := testbed.Trap{Match: isWrite, Effect: testbed.LoseReply}

	for name, traps := range map[string][]testbed.Trap{
		"lost release":                 {lostRelease},
		"release that is lost again":   {lostRelease, {Match: isDeletion, Effect: testbed.LoseRequest, Skip: 1}},
		"lost reply to a release":      {{Match: isDeletion, Effect: testbed.LoseReply}},
		"lost reply to an acquisition": {lostGrant},
		"lost reply and deletion":      {lostGrant, lostRelease},
	} {
		t.Run(name, func(t *testing.T) {
			runSiteOnDisk(t, func(s site) {
				a := s.join(Config{Node: "a"})
				a.holdNamed(s.t, "other") // Its record keeps the server from dropping the block.
				time.Sleep(time.Second)   // The node stores the ballast.

				for _, trap := range traps {
					s.server.SetTrap(trap)
				}
				if err := a.TryLock(s.t.Context(), "name", 1, 20*time.Second, doNothing); err != nil {
					s.t.Fatal(err)
				}
				time.Sleep(10 * time.Second) // The node repeats its release.
				if s.isRecorded() {
					s.t.Fatal("the lock is still recorded, want it released")
				}

				s.crashServer()
				if s.isRecorded() {
					s.t.Error("the lock is recorded again after a crash, want it to stay free")
				}
			})
		})
	}
}

func TestNodeRemovesItsRevivedRecord(t *testing.T) {
	natstest.Heavy(t)
	runSiteOnDisk(t, func(s site) {
		a := s.join(Config{Node: "a"})
		b := s.join(Config{Node: "b"})
		other := a.holdNamed(s.t, "other")
		term := a.hold(s.t)

		marker := &nats.Msg{Subject: wire.Cluster("test").KeySubject(wire.Locks, "name.0"), Header: nats.Header{"KV-Operation": {"DEL"}}}
		if _, err := s.server.Conn().RequestMsg(marker, time.Second); err != nil {
			s.t.Fatal(err)
		}
		<-term.Done()
		if err := b.Lock(s.t.Context(), "name", 1, doNothing); err != nil {
			s.t.Fatal(err)
		}

		s.crashServer()
		if !s.isRecorded() {
			s.t.Fatal("the overwritten record has stayed away, so this nats-server needs another way to revive one")
		}
		if err := b.TryLock(s.t.Context(), "name", 1, 15*time.Second, doNothing); err != nil {
			s.t.Errorf("TryLock() = %v after a crash, want nil", err)
		}

		time.Sleep(time.Minute) // The audit would notice that a record is missing.
		if other.Err() != nil {
			s.t.Errorf("the term of another lock has ended with %v, want it to last", context.Cause(other))
		}
	})
}

func TestForgottenNodeStaysForgottenAfterACrash(t *testing.T) {
	natstest.Heavy(t)
	runSiteOnDisk(t, func(s site) {
		a := s.join(Config{Node: "a"})
		gone := s.join(Config{Node: "gone", Forget: time.Minute})
		if err := gone.Leave(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(15 * time.Minute) // Its record and its heartbeat expire, and so do their markers.

		s.join(Config{Node: "b"}) // Its writes outdate the indexes of the server.
		s.crashServer()
		time.Sleep(5 * time.Second) // The nodes reconnect.

		if m, isListed := s.join(Config{Node: "c"}).View().Member("gone"); isListed {
			s.t.Errorf("a new node lists the forgotten one as %+v, want it absent", m)
		}
		if record, err := a.ReadRecord(s.t.Context(), "gone"); err != nil || record.IsPresent {
			s.t.Errorf("ReadRecord() = %+v, %v, want an absent node", record, err)
		}
		s.join(Config{Node: "gone"})
	})
}
