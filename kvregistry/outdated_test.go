package kvregistry

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/kvregistry/internal/schema"
)

// addUnleased registers the member "old", which has no lease and answers its probes with onProbe.
func (s site) addUnleased(beside linkedNode, onProbe nats.MsgHandler) *nats.Subscription {
	s.t.Helper()
	old := schema.Record{Version: schema.Version, ID: "old", Token: "old", State: schema.Alive, Grace: time.Hour.Milliseconds()}
	sub, err := beside.nc.Subscribe(beside.prober.cluster.NodeProbe(old.Token), onProbe)
	if err == nil {
		_, err = beside.store.Put(s.t.Context(), old.ID, old.Encode(), 0, 0)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return sub
}

func replyAsOutdated(m *nats.Msg) { _ = m.Respond([]byte("1 SERVER")) }

func TestJoinIsRefusedUntilAnOutdatedMemberStops(t *testing.T) {
	runSite(t, func(s site) {
		a := s.join(Config{Node: "a"})
		probes := s.addUnleased(a, replyAsOutdated)
		b, err := New(a.nc, Config{Cluster: "test", Node: "b"})
		if err != nil {
			s.t.Fatal(err)
		}
		defer b.Close()
		if err := b.Join(s.t.Context()); !strings.Contains(fmt.Sprint(err), "(old): upgrade them") {
			s.t.Fatalf("Join returns %v", err)
		}
		if c, err := a.store.Get(s.t.Context(), "b"); err != nil || len(c.Data) > 0 {
			s.t.Errorf("the refused node has the record %s: %v", c.Data, err)
		}
		if err := probes.Unsubscribe(); err != nil {
			s.t.Fatal(err)
		}
		begin := time.Now()
		if err := b.Join(s.t.Context()); err != nil || time.Since(begin) > probeTimeout {
			s.t.Errorf("beside the record of a killed node, Join has taken %v: %v", time.Since(begin), err)
		}
	})
}

func TestJoinAcceptsOtherMembersWithoutALease(t *testing.T) {
	for name, onProbe := range map[string]nats.MsgHandler{
		"its machine is off":           func(*nats.Msg) {},
		"it does not use this library": func(m *nats.Msg) { _ = m.Respond(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			runSite(t, func(s site) {
				s.addUnleased(s.join(Config{Node: "a"}), onProbe)
				begin := time.Now()
				if s.join(Config{Node: "b"}); time.Since(begin) > 2*time.Second {
					s.t.Errorf("Join has taken %v", time.Since(begin))
				}
			})
		})
	}
}

func TestCheckOfTheMembersDoesNotDelayJoin(t *testing.T) {
	runSite(t, func(s site) {
		for _, id := range []string{"first", "second"} {
			begin := time.Now()
			if s.join(Config{Node: id}); time.Since(begin) >= tickInterval {
				s.t.Errorf("the %s Join has taken %v", id, time.Since(begin))
			}
		}
	})
}

// outdatedLog counts the reports of an outdated member.
type outdatedLog struct{ atomic.Int32 }

func (l *outdatedLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("stop or upgrade it")) {
		l.Add(1)
	}
	return len(line), nil
}

func TestOutdatedMemberThatJoinsLaterIsReportedAndPreventsNoRejoin(t *testing.T) {
	runSite(t, func(s site) {
		var log outdatedLog
		a := s.join(Config{Node: "a", Lease: 2 * time.Second})
		b := s.join(Config{Node: "b", Log: slog.New(slog.NewTextHandler(&log, nil))})
		s.addUnleased(b, replyAsOutdated)
		first := a.Self().Incarnation
		term := a.hold(s.t)
		a.link.Cut()
		b.succeed(s.t, term)
		a.link.Heal()
		time.Sleep(10 * time.Second) // The node reconnects and rejoins.
		if m, _ := b.View().Member("a"); m.State != Online || m.Incarnation == first {
			s.t.Errorf("the node that was declared dead is %+v", m)
		}
		if log.Load() != 1 {
			s.t.Errorf("the outdated member was reported %d times", log.Load())
		}
	})
}

func TestObserverDoesNotProbeAnOutdatedMember(t *testing.T) {
	runSite(t, func(s site) {
		a := s.join(Config{Node: "a"})
		var probes atomic.Int32
		s.addUnleased(a, func(*nats.Msg) { probes.Add(1) })
		if err := a.Close(); err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(time.Second) // Probes that the member has sent arrive.
		probes.Store(0)

		observer, err := New(a.nc, Config{Cluster: "test", Node: "observer"})
		if err != nil {
			s.t.Fatal(err)
		}
		defer observer.Close()
		if err := observer.Observe(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}

		time.Sleep(time.Second) // The observer has time to send a probe.
		if n := probes.Load(); n > 0 {
			s.t.Errorf("the observer has sent %d probes", n)
		}
	})
}
