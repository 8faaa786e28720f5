package recovery_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// What a lost node had in progress runs elsewhere at once. What living nodes have does not.
func TestWorkOfALostNode(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *cluster, *node){
		"it is marked as dead":                     func(_ *testing.T, c *cluster, lost *node) { c.end(lost, members.Lost) },
		"its successor has registered before that": func(t *testing.T, c *cluster, _ *node) { c.join(t, "lost", kvregistry.MailKeep, "other") },
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				c := inMemory(t)
				a := c.join(t, "a", kvregistry.MailKeep, "k")
				send(t, a, msgstore.Any, "slow, at a")
				c.await(t, "slow, at a", "a")
				a.Kinds["k"].Pause()
				lost := c.join(t, "lost", kvregistry.MailKeep, "k")
				send(t, a, msgstore.Any, "slow")
				c.await(t, "slow", "lost")
				a.Kinds["k"].Resume()
				c.crash(lost)
				start := time.Now()
				end(t, c, lost)
				c.await(t, "slow", "lost", "a")
				if took := time.Since(start); took > 500*time.Millisecond {
					t.Errorf("it ran elsewhere after %v", took)
				}
				time.Sleep(20 * time.Second) // longer than the ack wait
				c.await(t, "slow, at a", "a")
				c.await(t, "slow", "lost", "a")
			})
		})
	}
}

// A node that is the only one of its kind crashes and starts again: nobody else can release.
func TestWorkOfTheOnlyNode(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := inMemory(t)
		n := c.join(t, "n", kvregistry.MailKeep, "k")
		send(t, n, msgstore.Any, "slow")
		c.await(t, "slow", "n")
		c.crash(n)
		start := time.Now()
		c.join(t, "n", kvregistry.MailKeep, "k")
		c.await(t, "slow", "n", "n")
		if took := time.Since(start); took > 500*time.Millisecond {
			t.Errorf("it ran again after %v", took)
		}
	})
}

// The only node leaves while a message waits, and comes back after the holidays. What it has handled does not run again.
func TestWorkAfterTheHolidays(t *testing.T) {
	natstest.Slow(t) // days of fake time
	natstest.Bubble(t, func(t *testing.T) {
		c := inMemory(t)
		n := c.join(t, "n", kvregistry.MailKeep, "k")
		send(t, n, msgstore.Any, "slow")
		send(t, n, msgstore.Any, "done")
		c.await(t, "slow", "n")
		c.await(t, "done", "n")
		time.Sleep(10 * time.Second)
		n.Kinds["k"].Pause()
		send(t, n, msgstore.Any, "waits")
		n.recovery.Close()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		c.end(n, members.Left)
		n.nc.Close()
		time.Sleep(10 * 24 * time.Hour)
		c.join(t, "n", kvregistry.MailKeep, "k")
		c.await(t, "waits", "n")
		time.Sleep(10 * time.Second)
		c.await(t, "done", "n")
	})
}

// The mailbox of a node that is gone goes by the policy of the node. When the node is back, it
// gets its messages itself.
func TestMailbox(t *testing.T) {
	natstest.Heavy(t)
	for _, state := range []members.State{members.Lost, members.Left} {
		for name, mail := range map[string]kvregistry.MailPolicy{"keep": kvregistry.MailKeep, "move": kvregistry.MailReroute, "dead letter": kvregistry.MailDeadLetter} {
			t.Run(fmt.Sprint(name, state), func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					c := inMemory(t)
					a, gone := c.join(t, "a", kvregistry.MailKeep, "k"), c.join(t, "gone", mail, "k")
					send(t, a, msgstore.Node("gone"), "slow")
					c.await(t, "slow", "gone")
					c.crash(gone)
					send(t, a, msgstore.Node("gone"), "x")
					c.end(gone, state)
					time.Sleep(time.Second)
					send(t, a, msgstore.Node("gone"), "late")
					time.Sleep(2 * time.Minute)
					c.join(t, "gone", mail, "k")
					send(t, a, msgstore.Node("gone"), "new")
					c.await(t, "new", "gone")
					switch mail {
					case kvregistry.MailKeep:
						c.await(t, "slow", "gone", "gone")
						c.await(t, "x", "gone")
						c.await(t, "late", "gone")
					case kvregistry.MailReroute:
						c.await(t, "slow", "gone", "a")
						c.await(t, "x", "a")
						c.await(t, "late", "a")
					case kvregistry.MailDeadLetter:
						c.await(t, "slow", "gone")
						c.await(t, "x")
						c.await(t, "late")
						if dead := c.dead(t, a); !slices.Equal(dead, []string{"late", "slow", "x"}) {
							t.Errorf("the dead letters are %q", dead)
						}
					}
				})
			})
		}
	}
}

// If a selector chose the node, another node that it chooses gets the message, whatever the
// policy. The others keep their place.
func TestChosenNode(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := inMemory(t)
		a, gone := c.join(t, "a", kvregistry.MailKeep, "k"), c.join(t, "gone", kvregistry.MailKeep, "k")
		c.join(t, "b", kvregistry.MailKeep, "k")
		choose := func(id, nodes string) {
			t.Helper()
			m := msgstore.Message{To: msgstore.Chosen("gone"), Kind: "k", ID: id, Header: nats.Header{"Catga-Select": {nodes}}}
			if err := a.Send(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		choose("slow", "gone b")
		c.await(t, "slow", "gone")
		c.crash(gone)
		send(t, a, msgstore.Node("gone"), "first")
		choose("chosen", "gone b")
		choose("nobody yet", "gone c")
		send(t, a, msgstore.Node("gone"), "second")
		c.end(gone, members.Lost)
		c.await(t, "slow", "gone", "b")
		c.await(t, "chosen", "b")
		c.join(t, "c", kvregistry.MailKeep, "k")
		time.Sleep(2 * time.Minute)
		c.await(t, "nobody yet", "c")
		c.await(t, "first")
		c.join(t, "gone", kvregistry.MailKeep, "k")
		c.await(t, "second", "gone")
		c.await(t, "first", "gone")
		c.await(t, "slow", "gone", "b")
		c.await(t, "chosen", "b")
	})
}

// When the record of a node has expired, its mailbox becomes dead letters, but not while the view is
// stale, and not if the node registers again.
func TestExpiredNode(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := inMemory(t)
		a, gone, back := c.join(t, "a", kvregistry.MailKeep, "k"), c.join(t, "gone", kvregistry.MailKeep, "k"), c.join(t, "back", kvregistry.MailKeep, "k")
		for _, n := range []*node{gone, back} {
			c.crash(n)
			c.end(n, members.Lost)
			send(t, a, msgstore.Node(n.member.ID), "to "+n.member.ID)
		}
		c.setStale(true)
		c.forget("gone")
		c.forget("back")
		time.Sleep(10 * time.Minute)
		if dead := c.dead(t, a); dead != nil {
			t.Errorf("the dead letters are %q although the view is stale", dead)
		}
		c.setStale(false)
		time.Sleep(30 * time.Second)
		c.join(t, "back", kvregistry.MailKeep, "k")
		c.await(t, "to back", "back")
		time.Sleep(2 * time.Minute)
		if dead := c.dead(t, a); !slices.Equal(dead, []string{"to gone"}) {
			t.Errorf("the dead letters are %q", dead)
		}
	})
}

// Shared work that no node handles becomes dead letters after 72 h.
func TestWorkThatNobodyHandles(t *testing.T) {
	natstest.Slow(t) // days of fake time
	natstest.Bubble(t, func(t *testing.T) {
		c := inMemory(t)
		gone := c.join(t, "gone", kvregistry.MailKeep, "k")
		js, err := jetstream.New(gone.nc)
		if err != nil {
			t.Fatal(err)
		}
		send(t, gone, msgstore.Any, "handled")
		send(t, gone, msgstore.Any, "slow")
		c.await(t, "slow", "gone")
		natstest.Eventually(t, "the server has the ack of the other one", func() bool {
			work, err := js.Consumer(t.Context(), "catga_test_WORK", "w:k")
			return err == nil && work.CachedInfo().NumPending == 0 && work.CachedInfo().NumAckPending == 1
		})
		gone.Kinds["k"].Pause()
		send(t, gone, msgstore.Any, "old")
		c.crash(gone)
		c.forget("gone")
		time.Sleep(70 * time.Hour)
		a := c.join(t, "a", kvregistry.MailKeep, "other") // It has to see the kind without a node for an hour.
		send(t, a, msgstore.Any, "young")
		time.Sleep(2*time.Hour - 5*time.Minute)
		if dead := c.dead(t, a); dead != nil {
			t.Errorf("the dead letters are %q after less than 72 h", dead)
		}
		time.Sleep(10 * time.Minute)
		if dead := c.dead(t, a); !slices.Equal(dead, []string{"old", "slow"}) {
			t.Errorf("the dead letters are %q after 72 h", dead)
		}
		c.join(t, "late", kvregistry.MailKeep, "k")
		c.await(t, "young", "late")
	})
}

// The handler of a message has failed for days. Then its only node, which has no name, stops for some minutes.
func TestOldWorkWaitsForItsNode(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := inMemory(t)
		gone, a := c.join(t, "gone", kvregistry.MailKeep, "k"), c.join(t, "a", kvregistry.MailKeep, "other")
		c.crash(gone)
		c.forget("gone")
		header := nats.Header{"Catga-Sent": {strconv.FormatInt(time.Now().Add(-73*time.Hour).UnixMilli(), 10)}, "Catga-Failures": {"80"}}
		if err := a.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", ID: "patient", Header: header}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		if dead := c.dead(t, a); dead != nil {
			t.Errorf("the dead letters are %q", dead)
		}
		c.join(t, "back", kvregistry.MailKeep, "k")
		c.await(t, "patient", "back")
	})
}

func TestChosenMessageMovesSoonAfterAFullStream(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := inMemory(t)
		a, gone := c.join(t, "a", kvregistry.MailKeep, "k"), c.join(t, "gone", kvregistry.MailKeep, "k")
		c.crash(gone)
		m := msgstore.Message{To: msgstore.Chosen("gone"), Kind: "k", ID: "x", Header: nats.Header{"Catga-Select": {"gone a"}}}
		if err := a.Send(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		limitMail := func(messages int64) {
			mail, err := a.JS.Stream(t.Context(), a.Stream(msgstore.Mail))
			if err == nil {
				config := mail.CachedInfo().Config
				config.MaxMsgs = messages
				_, err = a.JS.UpdateStream(t.Context(), config)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		limitMail(1)
		c.end(gone, members.Lost)
		time.Sleep(10 * time.Second) // The move is refused.
		c.await(t, "x")
		limitMail(-1)
		start := time.Now()
		c.await(t, "x", "a")
		if took := time.Since(start); took > 6*time.Second {
			t.Errorf("it moved after %v", took)
		}
	})
}
