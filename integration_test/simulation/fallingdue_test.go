package simulation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natstest/testbed"
	results "github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// A message that nats-server is firing can delete its successor. In fake time a round of firing takes no time, and a random
// operation would hardly ever meet one. This file slows the rounds down once the program is over, and aims changes at them.

var fallingDueRules = []rule{
	{
		"due-change-lost", "guarantees.md#sending",
		"A message, schedule or timer takes effect even if its predecessor was falling due.",
		(*checker).checkDueChanges,
	},
}

const (
	// dueSetup is how long before the due time the messages are stored, and dueAftermath how long after it their
	// successors are due. The reconciler of jobs must not be faster than dueAftermath and dueWatch together.
	dueSetup, dueAftermath, dueWatch = 10 * second, 45 * second, 20 * second
	dueStall                         = 800 * millisecond
)

// dueChange is the result of a program.ChangeDue.
type dueChange struct {
	program.Op
	err    error
	hasRun bool // whether the successor was handled during dueWatch
}

type (
	alarm struct {
		Path  string
		IsNew bool
	}
	// vigil waits until its timeout or a value, and then for a final value. It also awaits the job Other, if that is set.
	vigil struct {
		Timeout time.Duration
		Other   string
	}
)

func (alarm) Kind() string { return "alarm" }
func (vigil) Kind() string { return "vigil" }

// dueScene runs the operations for which program.Verb.IsAimedAtDue holds. The rest of the history does not know of its nodes.
type dueScene struct {
	world   *world
	nodes   []*cluster.Node // The first has the handlers.
	due     time.Time       // by the clock of the server
	handled sync.Map        // by alarm
}

func (w *world) playFallingDue() {
	if !w.Does(program.ChangeDue) {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), 2*catchUpLimit)
	defer cancel()
	s := &dueScene{world: w}
	defer s.close()
	changes, err := s.play(ctx)
	if err != nil {
		changes = append(changes, &dueChange{Name: "setup", err: err})
	}
	for _, c := range changes {
		logf("change at the due time: %s, handled: %v, error: %v", c.Name, c.hasRun, c.err)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.dueChanges = changes
}

func (s *dueScene) play(ctx context.Context) (changes []*dueChange, err error) {
	if err := s.joinWorker(ctx); err != nil {
		return nil, err
	}
	var callers []dueCaller
	for _, op := range s.world.Ops {
		if op.Do == program.ChangeDue {
			c := dueCaller{dueScene: s, change: &dueChange{Op: op}}
			if c.node, c.link, err = s.newNode("changer-" + op.Name); err == nil {
				err = c.node.Observe(ctx)
			}
			if err != nil {
				return nil, err
			}
			callers = append(callers, c)
			changes = append(changes, c.change)
		}
	}

	s.due = s.now().Add(dueSetup.Std()).UTC().Truncate(time.Second)
	var isOver atomic.Bool
	defer isOver.Store(true)
	var running sync.WaitGroup
	for _, op := range s.world.Ops {
		if op.Do == program.CrowdDue {
			err = s.addCrowd(ctx, op, &isOver)
		}
		if op.Do == program.MoveFiring && op.Server <= s.world.Servers {
			running.Go(func() {
				s.sleepUntil(op.For - program.DueLead)
				_ = s.world.peers.Peer(op.Server).StepDown() // The server may lead nothing.
			})
		}
	}
	for _, c := range callers {
		running.Go(func() { c.change.err = c.perform(ctx) })
	}
	running.Wait()

	s.sleepUntil(dueAftermath - second)
	s.handled.Clear()
	if slices.ContainsFunc(changes, func(c *dueChange) bool { return c.Name == program.ByPush }) {
		err = cmp.Or(err, jobs.Push(ctx, s.nodes[0], program.ByPush, "values", true))
	}
	sleep(dueWatch)
	for _, c := range changes {
		_, c.hasRun = s.handled.Load(alarm{c.Name, true})
		err = cmp.Or(err, results.Ignore(s.nodes[0].Unschedule(ctx, c.Name), cluster.ErrNoSchedule))
	}
	return changes, err
}

func (s *dueScene) now() time.Time { return clock.Of(s.nodes[0].Conn()).Now() }

// sleepUntil sleeps until an offset from the due time.
func (s *dueScene) sleepUntil(offset duration) {
	time.Sleep(s.due.Add(offset.Std()).Sub(s.now())) // The clock is fake.
}

func (s *dueScene) newNode(id string) (*cluster.Node, *testbed.Link, error) {
	link := s.world.server.NewLink(id)
	nc, err := cluster.Dial(s.world.t.Context(), "", nats.InProcessServer(link))
	if err != nil {
		return nil, nil, err
	}
	node, err := cluster.New(nc, cluster.Config{Cluster: string(clusterName), Node: id})
	if err != nil {
		panic(err)
	}
	s.nodes = append(s.nodes, node)
	return node, link, nil
}

func (s *dueScene) close() {
	s.world.server.ClearTraps()
	for _, node := range s.nodes {
		_ = node.Close() // Nothing depends on its outcome.
		node.Conn().Close()
	}
}

// joinWorker also starts a job that never ends, whose wait creates the stream of timers.
func (s *dueScene) joinWorker(ctx context.Context) error {
	node, _, err := s.newNode("alarm-clock")
	if err != nil {
		return err
	}
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[alarm]) error {
		s.handled.Store(m.Body, true)
		return nil
	})
	jobs.Handle(node, s.keepVigil)
	if err := node.Join(ctx); err != nil {
		return err
	}

	err = jobs.Start(ctx, node, "endless", cluster.Any(), vigil{Timeout: hour.Std()})
	sleep(dueSetup)
	return err
}

func (s *dueScene) keepVigil(ctx context.Context, m *cluster.Msg[vigil]) (isFinal bool, err error) {
	cases := []jobs.Case{jobs.OnPush("values", &isFinal)}
	if m.Body.Other != "" {
		cases = append(cases, jobs.OnJob(m.Body.Other))
	}
	for i, timeout := 0, m.Body.Timeout; !isFinal; i, timeout = i+1, hour.Std() {
		if _, err := jobs.AwaitAny(ctx, fmt.Sprint(i), timeout, cases...); results.Ignore(err, jobs.ErrTimeout) != nil {
			return false, err
		}
	}
	s.handled.Store(alarm{m.ID, true}, true)
	return true, nil
}

// addCrowd slows the firing down until isOver, and stores the crowd. A timer waits as if it had a crowd of its own.
func (s *dueScene) addCrowd(ctx context.Context, op program.Op, isOver *atomic.Bool) error {
	var servers []*server.Server
	if standalone, ok := s.world.server.(*testbed.Server); ok {
		servers = append(servers, standalone.Running())
	}
	for number := 1; number <= s.world.Servers; number++ {
		servers = append(servers, s.world.peers.Peer(number).Running())
	}

	synctest.Wait() // No server may be firing.
	for name, delay := range map[wire.Stream]duration{wire.Later: op.For, wire.Waits: op.For * duration(op.Value+1)} {
		stream := clusterName.Stream(name)
		for _, running := range servers {
			_ = testbed.InterceptFiring(running, stream, func() { // Not every server has a replica.
				isLeader := !running.JetStreamIsClustered() || running.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream)
				if isLeader && !isOver.Load() {
					sleep(delay)
				}
			})
		}
	}

	if op.Value == 0 {
		return nil
	}
	return s.nodes[0].SendBatch(ctx, cluster.Any(), slices.Repeat([]cluster.Message{alarm{}}, op.Value), cluster.At(s.due))
}

// dueCaller performs one change on a connection of its own, so that its trap delays no other.
type dueCaller struct {
	*dueScene
	change *dueChange
	node   *cluster.Node
	link   *testbed.Link
}

func (c dueCaller) perform(ctx context.Context) error {
	op := c.change.Op
	if err := c.storeOld(ctx, op.Name); err != nil {
		return err
	}

	c.sleepUntil(op.For - program.DueLead)
	if op.Effect != "" {
		c.world.server.SetTrap(testbed.Trap{Link: c.link, Match: isDisplacing, Effect: trapEffects[op.Effect], Duration: dueStall.Std()})
	}
	if op.Deadline > 0 {
		limited, cancel := context.WithTimeout(ctx, op.Deadline.Std())
		defer cancel()
		if c.storeNew(limited, op.Name) == nil {
			return nil
		}
	}
	return c.storeNew(ctx, op.Name)
}

// isDisplacing reports whether a publish replaces or removes a delayed message, a schedule or a timer.
func isDisplacing(p testbed.Publish) bool {
	isRemoval := strings.HasPrefix(p.Subject, "$JS.API.STREAM.PURGE.") || strings.HasPrefix(p.Subject, "$JS.API.STREAM.MSG.DELETE.")
	return isRemoval || slices.ContainsFunc([]string{wire.HeaderReplacedDue, wire.HeaderCopiedDue, wire.HeaderTimerDue},
		func(header string) bool { return bytes.Contains(p.Payload, []byte(header)) })
}

func (c dueCaller) storeOld(ctx context.Context, path string) error {
	old := alarm{Path: path}
	switch path {
	case program.ToFaster, program.ByRemoval, program.ByPause:
		return c.node.Schedule(ctx, path, fmt.Sprintf("%d %d %d * * *", c.due.Second(), c.due.Minute(), c.due.Hour()), old)
	case program.ToSlower:
		return c.node.Schedule(ctx, path, fmt.Sprintf("%d * * * * *", c.due.Second()), old)
	case program.ToRepeated:
		return c.node.Schedule(ctx, path, "@at "+c.due.Format(time.RFC3339), old)
	case program.ByPush:
		return jobs.Start(ctx, c.node, path, cluster.Any(), vigil{c.due.Sub(c.now()), "endless"})
	}
	return c.node.Send(ctx, cluster.Any(), old, cluster.ID(path+"-0"), cluster.At(c.due))
}

func (c dueCaller) storeNew(ctx context.Context, path string) error {
	n, successor, id := c.node, alarm{path, true}, path+"-0"
	later := cluster.At(c.due.Add(dueAftermath.Std()))
	send := func() error { return n.Send(ctx, cluster.Any(), successor, cluster.ID(id), later) }
	schedule := func() error { return n.Schedule(ctx, path, "*/5 * * * * *", successor) }

	switch path {
	case program.ByBatch:
		return n.SendBatch(ctx, cluster.Any(), []cluster.Message{successor}, cluster.ID(path), later)
	case program.ByOutbox:
		packed, err := n.Pack(ctx, cluster.Any(), successor, cluster.ID(id), later)
		return cmp.Or(err, n.SendPacked(ctx, packed))
	case program.ByCancel:
		return errors.Join(results.Ignore(n.Cancel(ctx, id), cluster.ErrNotDelayed), send())
	case program.ByDrop:
		_, err := n.Queued().DropAll(ctx, cluster.QueuedFilter{ID: id, State: cluster.QueuedDelayed})
		return errors.Join(err, send())
	case program.ToFaster, program.ToRepeated:
		return schedule()
	case program.ToSlower:
		return n.Schedule(ctx, path, fmt.Sprintf("0 0 1 %d *", c.due.AddDate(0, 6, 0).Month()), successor)
	case program.ByRemoval:
		return errors.Join(n.Unschedule(ctx, path), schedule())
	case program.ByPause:
		return errors.Join(n.PauseSchedule(ctx, path), n.ResumeSchedule(ctx, path), schedule())
	case program.ByPush:
		return jobs.Push(ctx, n, path, "values", false)
	}
	return send()
}

func (k *checker) checkDueChanges() {
	for _, c := range k.dueChanges {
		wantsRun := c.Name != program.ToSlower
		switch {
		case c.err != nil:
			k.failAs("/error", "the change %q at the due time fails: %v", c.Name, c.err)
		case k.finds(c.hasRun != wantsRun):
			k.fail("after the change %q at the due time, its successor runs: %v, want %v", c.Name, c.hasRun, wantsRun)
		}
	}
}
