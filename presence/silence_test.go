package presence

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

func (l *lab) observe(id string, limit time.Duration) *Directory[string] {
	l.t.Helper()
	d := l.prepare(id)
	must(l.t, d.node.Observe(l.t.Context()))

	ctx, cancel := context.WithTimeout(l.t.Context(), limit)
	defer cancel()
	must(l.t, d.Wait(ctx))
	return d
}

func TestObserverMarksTheLastMember(t *testing.T) {
	for name, fail := range map[string]func(*testbed.Link){"cut": (*testbed.Link).Cut, "frozen": (*testbed.Link).Freeze} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(t *testing.T, l *lab) {
				defer func() { l.links["a"].Heal() }()
				add(t, l.join("a"), "ann", "")
				observer := l.observe("observer", time.Second)

				fail(l.links["a"])
				expect(t, l.observe("late", 10*time.Second).List(""), "")
				pass(25 * time.Second)
				expect(t, observer.List(""), "ann@a?")

				l.links["a"].Heal()
				pass(10 * time.Second)
				expect(t, observer.List(""), "ann@a")
			})
		})
	}
}

func TestOwnOutageMarksNothing(t *testing.T) {
	natstest.Heavy(t)
	faults := map[string]func(*testbed.Link){"cut": (*testbed.Link).Cut, "silent": (*testbed.Link).Silence}
	for name, fail := range faults {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(t *testing.T, l *lab) {
				add(t, l.join("a"), "ann", "")
				observer := l.observe("observer", time.Second)

				l.links["a"].Cut()
				pass(maxSilence - time.Second)
				fail(l.links["observer"])
				pass(time.Minute)
				expect(t, observer.List(""), "ann@a")

				l.links["observer"].Heal()
				pass(15 * time.Second) // After an outage, a member can take longer to reconnect than the observer.
				expect(t, observer.List(""), "ann@a")
				pass(30 * time.Second)
				expect(t, observer.List(""), "ann@a?")
			})
		})
	}
}

func TestDenialMarksNothing(t *testing.T) {
	// Without the first subject, the observer cannot learn its permissions in advance.
	server := natstest.Start(t, natstest.ConfigText(`accounts: {APP: {jetstream: enabled, users: [
		{user: member, password: test}
		{user: observer, password: test, permissions: {publish: {deny: ["$SYS.REQ.USER.INFO", "catga.test.presence.node.>"]}}}
	]}}`))
	prepare := func(user string) *Directory[int] {
		nc := natstest.Dial(t, server.URL(), nats.UserInfo(user, "test"))
		n, err := cluster.New(nc, cluster.Config{Cluster: "test", MaxBytes: 8 << 20})
		must(t, err)
		t.Cleanup(func() { _ = n.Close() })
		return New[int](n, "users")
	}
	must(t, prepare("member").node.Join(t.Context()))
	observer := prepare("observer")
	must(t, observer.node.Observe(t.Context()))

	verdicts := make(chan bool)
	for i := range 2 {
		p := &peer[int]{replica: newReplica(observer.table, fmt.Sprint("n", i))}
		go func() { verdicts <- observer.confirmSilence(t.Context(), p) }()
	}
	for range 2 {
		if <-verdicts {
			t.Error("a denied probe has confirmed that a member is silent")
		}
	}
}

func TestWaitGivesUpOnAHungMemberEarly(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		a := l.join("a")
		add(t, a, "ann", "")
		add(t, l.join("hung"), "bob", "")
		pass(5 * time.Second)

		l.links["hung"].Silence()
		for e := range a.Watch(t.Context(), "bob") {
			if e.Unready {
				break
			}
		}
		expect(t, l.observe("observer", 3*time.Second).List(""), "ann@a")
	})
}
