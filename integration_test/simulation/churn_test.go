package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
)

// The churn has a cluster of its own, so that evictions and anonymous IDs need no exception in the other rules.

const (
	// churnRetention is the age limit of broadcasts, which is short so that pods and their absences can outlast it.
	churnRetention = 4 * minute
	// podSettleTime is how long a pod needs to catch up after it has joined or reconnected.
	podSettleTime = 10 * second
	// keeperID is the member that sends the broadcasts and declares pods dead. It never stops.
	keeperID = "keeper"
)

type bulletin struct{ Number int }

func (bulletin) Kind() string { return "bulletin" }

// churnHistory is what has happened in the churn.
type churnHistory struct {
	pods      []*pod      // all processes, in the order of their starts
	bulletins []broadcast // by bulletin.Number
}

// pod is one process of the churn. world.mu guards notices and received.
type pod struct {
	id          string
	zone        string
	isAnonymous bool
	lacksMail   bool
	node        *cluster.Node
	link        *testbed.Link

	started, joinEnded, stopped duration
	hasJoined, hasLeft          bool
	// ownersBefore and ownersAfter are the nodes that had a broadcast consumer before and after its Join.
	ownersBefore, ownersAfter []string

	notices  []duration // the calls of Config.OnMissedBroadcasts
	received []int
}

// broadcast is one attempt to send a bulletin.
type broadcast struct {
	program.Spec
	at  duration
	err error
}

// churn runs the operations for which program.Verb.IsChurn holds.
type churn struct {
	churnHistory
	world   *world
	server  *testbed.Server
	js      jetstream.JetStream
	keeper  *pod
	running map[int]*pod
}

func (w *world) playChurn() {
	if !w.HasChurn() {
		return
	}
	server, err := testbed.Start(w.t.Context(), testbed.Config{Dir: w.t.TempDir()})
	mustSucceed(err)
	defer server.Close()
	c := &churn{world: w, server: server, running: map[int]*pod{}}
	c.js, _ = jetstream.New(server.Conn()) // Only options can make it fail.

	c.keeper = c.newPod(keeperID, 0, false)
	cluster.Handle(c.keeper.node, func(context.Context, *cluster.Msg[post]) error { return nil })
	mustSucceed(c.keeper.node.Join(w.t.Context()))

	for _, op := range w.Ops {
		if op.Do.IsChurn() {
			logf("churn: %s %d", op.Do, op.Node)
			c.perform(op)
			sleep(second + op.For)
		}
	}
	c.finish()

	w.mu.Lock()
	defer w.mu.Unlock()
	w.churn = c.churnHistory
}

func mustSucceed(err error) {
	if err != nil {
		panic(fmt.Sprint("the churn cannot continue: ", err))
	}
}

func (c *churn) perform(op program.Op) {
	switch op.Do {
	case program.JoinPod, program.InterruptJoin:
		c.joinPod(op)
	case program.LeavePod, program.KillPod:
		if p := c.running[op.Node]; p != nil {
			delete(c.running, op.Node)
			c.stopPod(p, op.Do == program.LeavePod)
		}
	case program.TellPods:
		c.sendBulletin(op.Spec)
	case program.RestartBroker:
		mustSucceed(c.server.Stop())
		mustSucceed(c.server.Resume(context.Background()))
		sleep(podSettleTime)
	case program.LimitConsumers:
		c.limitConsumers(op.Value + 1) // The keeper has consumers too.
	}
}

// finish lets all named pods return and receive their backlogs, and then stops everything.
func (c *churn) finish() {
	c.limitConsumers(100)
	for _, op := range c.world.Ops {
		if op.Do == program.JoinPod && op.Name != program.Anonymous {
			if p := c.running[op.Node]; p != nil && p.lacksMail { // Only a pod with mail can be told what it has missed.
				c.perform(program.Op{Do: program.LeavePod, Node: op.Node})
			}
			c.joinPod(program.Op{Do: program.JoinPod, Node: op.Node})
		}
	}
	sleep(minute)

	for _, p := range c.pods {
		if p.stopped == never.at {
			c.stopPod(p, true)
		}
	}
	c.stopPod(c.keeper, true)
}

func (c *churn) newPod(name string, number int, lacksMail bool) *pod {
	p := &pod{zone: program.ZoneOf(number), isAnonymous: name == "", link: c.server.NewLink(name), stopped: never.at}
	p.link.SetLatency(func() time.Duration { return c.world.drawLatency(min(c.world.Latency, 5*millisecond)) })
	nc, err := cluster.Dial(context.Background(), "", nats.InProcessServer(p.link))
	mustSucceed(err)

	cfg := cluster.Config{
		Cluster:  string(clusterName),
		Node:     name,
		Metadata: describeMember(number, ""),
		Streams:  map[string]cluster.StreamLimits{"fanout": {MaxAge: churnRetention.Std()}},
		Log:      slog.New(slog.DiscardHandler),
		OnMissedBroadcasts: func() {
			c.world.mu.Lock()
			defer c.world.mu.Unlock()
			logf("%s: is told of missed broadcasts", p.id)
			p.notices = append(p.notices, now())
		},
	}
	if lacksMail {
		p.lacksMail = true
		cfg.Mail = cluster.MailNone
		cfg.OnMissedBroadcasts = nil
	}

	p.node, err = cluster.New(nc, cfg)
	mustSucceed(err)
	p.id = p.node.ID()
	return p
}

// joinPod starts a pod unless it is running. A pod whose Join fails crashes.
func (c *churn) joinPod(op program.Op) {
	if c.running[op.Node] != nil {
		return
	}
	name := fmt.Sprint("pod", op.Node)
	if op.Name == program.Anonymous {
		name = ""
	}
	p := c.newPod(name, op.Node, op.Name == program.NoMail)
	cluster.Handle(p.node, func(_ context.Context, m *cluster.Msg[bulletin]) error {
		c.world.mu.Lock()
		defer c.world.mu.Unlock()
		p.received = append(p.received, m.Body.Number)
		return nil
	})
	c.pods = append(c.pods, p)

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if op.Do == program.InterruptJoin {
		subject := "CONSUMER.CREATE." + clusterName.Stream(wire.Fanout)
		c.server.SetTrap(testbed.Trap{
			Link: p.link, Effect: testbed.CutAfter,
			Match:    func(m testbed.Publish) bool { return strings.Contains(m.Subject, subject) },
			OnStrike: func(*testbed.Link, testbed.Publish) { cancel() },
		})
	}

	p.ownersBefore = c.listOwners()
	p.started = now()
	err := p.node.Join(ctx)
	p.joinEnded = now()
	p.ownersAfter = c.listOwners()
	logf("%s: joins: %.200v; the consumers were %v and are %v", p.id, err, p.ownersBefore, p.ownersAfter)
	if err != nil {
		c.stopPod(p, false)
		return
	}

	p.hasJoined = true
	c.running[op.Node] = p
	sleep(podSettleTime)
}

func (c *churn) stopPod(p *pod, isGraceful bool) {
	p.stopped = now()
	if isGraceful {
		ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
		defer cancel()
		p.hasLeft = p.node.Leave(ctx) == nil
	}

	if c.world.NoExitProof {
		p.link.Vanish()
	} else {
		p.link.Kill()
	}
	p.node.Conn().Close()
	_ = p.node.Close() // It has no connection.
}

func (c *churn) sendBulletin(s program.Spec) {
	b := broadcast{Spec: s, at: now()}
	to := cluster.All(selectZone(s.Zone)...)
	b.err = c.keeper.node.Send(context.Background(), to, bulletin{len(c.bulletins)}, cluster.After(s.After.Std()))
	logf("bulletin %d for %q after %v: %v", len(c.bulletins), s.Zone, s.After, b.err)
	c.bulletins = append(c.bulletins, b)
}

func (c *churn) limitConsumers(limit int) {
	for _, base := range []wire.Stream{wire.Mail, wire.Fanout} {
		config := c.openStream(base).CachedInfo().Config
		config.MaxConsumers = limit
		_, err := c.js.UpdateStream(context.Background(), config)
		mustSucceed(err)
	}
}

// listOwners returns the nodes that have a broadcast consumer, sorted.
func (c *churn) listOwners() (ids []string) {
	names := c.openStream(wire.Fanout).ConsumerNames(context.Background())
	for name := range names.Name() {
		if id, ok := wire.ParseNodeConsumer(name); ok {
			ids = append(ids, id)
		}
	}
	mustSucceed(names.Err())
	slices.Sort(ids)
	return ids
}

func (c *churn) openStream(base wire.Stream) jetstream.Stream {
	stream, err := c.js.Stream(context.Background(), clusterName.Stream(base))
	mustSucceed(err)
	return stream
}
