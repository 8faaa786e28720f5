package cases_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// These tests stop the server between the collection of the due messages and their firing, where a crowd keeps it for seconds.

type (
	nudge struct {
		Name  string
		IsNew bool
	}
	// basket waits for items, and for the end of the job Other if that is set.
	basket struct{ Other string }
)

func (nudge) Kind() string  { return "nudge" }
func (basket) Kind() string { return "basket" }

// firingSite is a node on servers whose firing a test can hold.
type firingSite struct {
	*testing.T
	servers []*server.Server
	node    *cluster.Node
	handled sync.Map // by nudge
}

func runFiringSites(t *testing.T, test func(*firingSite)) {
	t.Run("one server", func(t *testing.T) {
		natstest.Bubble(t, func(t *testing.T) {
			s := &firingSite{T: t}
			bed, err := testbed.Start(t.Context(), testbed.Config{Dir: t.TempDir()})
			s.check(err)
			t.Cleanup(bed.Close)
			s.servers = []*server.Server{bed.Running()}
			s.join()
			test(s)
		})
	})
	t.Run("three servers", func(t *testing.T) {
		natstest.Slow(t)
		s := &firingSite{T: t}
		s.startCluster()
		s.join()
		test(s)
	})
}

func (s *firingSite) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *firingSite) startCluster() {
	addrs := natstest.Addrs(s, 3)
	for i, addr := range addrs {
		host, port, _ := net.SplitHostPort(addr)
		options := &server.Options{
			ServerName: fmt.Sprint("s", i), Host: host, Port: server.RANDOM_PORT, NoSigs: true, NoLog: true,
			JetStream: true, StoreDir: s.TempDir(), JetStreamMaxStore: 100 << 30,
			Cluster: server.ClusterOpts{Name: "test", Host: host},
			Routes:  server.RoutesFromStr("nats://" + strings.Join(addrs, ",nats://")),
		}
		options.Cluster.Port, _ = strconv.Atoi(port)
		running, err := server.NewServer(options)
		s.check(err)
		running.Start()
		s.Cleanup(func() {
			running.Shutdown()
			running.WaitForShutdown()
		})
		s.servers = append(s.servers, running)
	}
	natstest.Eventually(s, "a leader of the servers", func() bool {
		return slices.ContainsFunc(s.servers, func(running *server.Server) bool { return len(running.JetStreamClusterPeers()) == 3 })
	})
}

func (s *firingSite) join() {
	nc, err := cluster.Dial(s.Context(), "", nats.InProcessServer(s.servers[0]))
	s.check(err)
	s.Cleanup(nc.Close)
	s.node, err = cluster.New(nc, cluster.Config{Cluster: "test", Node: "a", Replicas: len(s.servers)})
	s.check(err)
	s.Cleanup(func() { _ = s.node.Close() })

	cluster.Handle(s.node, func(_ context.Context, m *cluster.Msg[nudge]) error {
		s.handled.Store(m.Body, true)
		return nil
	})
	jobs.Handle(s.node, s.fillBasket)
	s.check(s.node.Join(s.Context()))
}

// fillBasket waits for a second, and then for a day. It handles a nudge with its ID whenever it begins the second wait.
func (s *firingSite) fillBasket(ctx context.Context, m *cluster.Msg[basket]) (item string, err error) {
	cases := []jobs.Case{jobs.OnPush("items", &item)}
	if m.Body.Other != "" {
		cases = append(cases, jobs.OnJob(m.Body.Other))
	}

	for i, timeout := 0, time.Second; item != "last"; i, timeout = i+1, 24*time.Hour {
		_, err := jobs.AwaitAny(ctx, fmt.Sprint("wait ", i), timeout, cases...)
		if err = outcome.Ignore(err, jobs.ErrTimeout); err != nil {
			s.handled.Store(nudge{m.ID, i > 0}, true)
			return "", err
		}
	}
	return item, nil
}

func (s *firingSite) await(m nudge) {
	s.Helper()
	natstest.Eventually(s, fmt.Sprintf("the handling of %+v", m), func() bool {
		_, isHandled := s.handled.Load(m)
		return isHandled
	})
}

// firingGate stops the leader of a stream before each copy that it stores.
type firingGate struct {
	reached, pass chan struct{}
	open          func()
}

func (s *firingSite) holdFiring(name wire.Stream) *firingGate {
	opened := make(chan struct{})
	g := &firingGate{reached: make(chan struct{}, 1), pass: make(chan struct{}), open: sync.OnceFunc(func() { close(opened) })}
	s.Cleanup(g.open)

	stream := wire.Cluster("test").Stream(name)
	for _, running := range s.servers {
		if !running.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream) && len(s.servers) > 1 {
			continue
		}
		s.check(testbed.InterceptFiring(running, stream, func() {
			select {
			case g.reached <- struct{}{}:
			case <-opened:
			}
			select {
			case <-g.pass:
			case <-opened:
			}
		}))
		return g
	}
	natstest.SetupFailedf(s, "%s has no leader", stream)
	return g
}

// dueChange changes the message or the schedule with a name while it is being fired.
type dueChange struct {
	name   string
	old    string // the spec of a schedule, or empty for a delayed message
	change func(ctx context.Context, name string) error
}

func (s *firingSite) listDueChanges(tick time.Time) []dueChange {
	n, tomorrow := s.node, cluster.After(24*time.Hour)
	send := func(ctx context.Context, id string) error {
		return n.Send(ctx, cluster.Any(), nudge{id, true}, cluster.ID(id), tomorrow)
	}
	schedule := func(ctx context.Context, name string) error {
		return n.Schedule(ctx, name, "* * * * * *", nudge{name, true})
	}
	daily := fmt.Sprintf("%d %d %d * * *", tick.Second(), tick.Minute(), tick.Hour())
	once := "@at " + tick.Format(time.RFC3339)

	return []dueChange{
		{"send", "", send},
		{"batch-0", "", func(ctx context.Context, id string) error {
			return n.SendBatch(ctx, cluster.Any(), []cluster.Message{nudge{id, true}}, cluster.ID("batch"), tomorrow)
		}},
		{"outbox", "", func(ctx context.Context, id string) error {
			var rows []cluster.Packed
			for _, isNew := range []bool{false, false, true} {
				packed, err := n.Pack(ctx, cluster.Any(), nudge{id, isNew}, cluster.ID(id), tomorrow)
				if err != nil {
					return err
				}
				rows = append(rows, packed...)
			}
			return n.SendPacked(ctx, rows)
		}},
		{"cancel", "", func(ctx context.Context, id string) error {
			return errors.Join(outcome.Ignore(n.Cancel(ctx, id), cluster.ErrNotDelayed), send(ctx, id))
		}},
		{"cancel-two-kinds", "", func(ctx context.Context, id string) error {
			err := n.Send(ctx, cluster.Any(), basket{}, cluster.ID(id), tomorrow)
			return errors.Join(err, n.Cancel(ctx, id), send(ctx, id))
		}},
		{"drop", "", func(ctx context.Context, id string) error {
			return errors.Join(errorOf(n.Queued().DropAll(ctx, cluster.QueuedFilter{ID: id})), send(ctx, id))
		}},
		{"faster", daily, schedule},
		{"recurring", once, schedule},
		{"unschedule", daily, func(ctx context.Context, name string) error {
			return errors.Join(n.Unschedule(ctx, name), schedule(ctx, name))
		}},
		{"unschedule-once", once, func(ctx context.Context, name string) error {
			return errors.Join(outcome.Ignore(n.Unschedule(ctx, name), cluster.ErrNoSchedule), schedule(ctx, name))
		}},
		{"pause", daily, func(ctx context.Context, name string) error {
			return errors.Join(n.PauseSchedule(ctx, name), n.ResumeSchedule(ctx, name), schedule(ctx, name))
		}},
	}
}

func TestChangesSurviveTheFiringOfTheirPredecessors(t *testing.T) {
	runFiringSites(t, func(s *firingSite) {
		ctx, n := s.Context(), s.node
		sendNow := func(id string) {
			s.check(n.Send(ctx, cluster.Any(), nudge{Name: id}, cluster.ID(id), cluster.After(time.Nanosecond)))
		}

		// The first round waits until everything is due, so that the second one collects it all.
		gate := s.holdFiring(wire.Later)
		sendNow("first round")
		<-gate.reached
		tick := time.Now().UTC().Add(2 * time.Second).Truncate(time.Second)
		changes := s.listDueChanges(tick)
		for _, c := range changes {
			if c.old == "" {
				sendNow(c.name)
			} else {
				s.check(n.Schedule(ctx, c.name, c.old, nudge{Name: c.name}))
			}
		}
		time.Sleep(time.Until(tick)) // The schedules fall due.
		gate.pass <- struct{}{}
		<-gate.reached

		var changing sync.WaitGroup
		for _, c := range changes {
			changing.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
				defer cancel()
				if err := c.change(ctx, c.name); err != nil {
					s.Errorf("%s: %v", c.name, err)
				}
			})
		}
		time.Sleep(time.Second) // A change that does not wait for the server is stored by now.
		gate.open()
		changing.Wait()
		sendNow("last round")
		s.await(nudge{Name: "last round"})

		for _, c := range changes {
			if c.old == "" {
				s.wantPostponed(c.name)
			}
		}
		for _, c := range changes {
			if c.old != "" {
				s.handled.Delete(nudge{c.name, true})
				s.await(nudge{c.name, true})
			}
		}
	})
}

func (s *firingSite) wantPostponed(id string) {
	s.Helper()
	var bodies []string
	for m, err := range s.node.Queued().Find(s.Context(), cluster.QueuedFilter{ID: id, State: cluster.QueuedDelayed}) {
		s.check(err)
		bodies = append(bodies, string(m.Message.Data))
	}
	if len(bodies) != 1 || !strings.Contains(bodies[0], `"IsNew":true`) {
		s.Errorf("the delayed messages with the ID %s are %q, want only the new one", id, bodies)
	}
}

func TestNextWaitSurvivesTheFiringOfThePreviousTimer(t *testing.T) {
	runFiringSites(t, func(s *firingSite) {
		ctx, n := s.Context(), s.node
		s.check(jobs.Start(ctx, n, "other", cluster.Any(), basket{}))
		s.await(nudge{"other", true})
		gate := s.holdFiring(wire.Waits)

		// The jobs take turns, because a round that is held collects nothing else.
		for _, b := range []basket{{}, {Other: "other"}} {
			id := "basket:" + b.Other
			s.check(jobs.Start(ctx, n, id, cluster.Any(), b))
			<-gate.reached
			s.check(jobs.Push(ctx, n, id, "items", "first"))
			s.await(nudge{id, true})
			time.Sleep(500 * time.Millisecond) // The next timer is stored.
			gate.pass <- struct{}{}
			time.Sleep(500 * time.Millisecond) // The stale firing takes effect.

			s.check(jobs.Push(ctx, n, id, "items", "last"))
			natstest.Eventually(s, "the end of "+id, func() bool {
				j, err := jobs.Get(ctx, n, id)
				return err == nil && j.State == jobs.Done
			})
		}
	})
}
