package conformance

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
)

var operatorOperations = []operation{
	{"cluster.Node.Overview", func(c *cell) error {
		got, err := c.node.Overview(c.begin())
		if got.Silent[first] != nil {
			return errOmitted
		}
		return expectOne(err, got.Kinds, func(k cluster.KindOverview) bool { return k.Kind == c.message().Kind() })
	}},
	{"cluster.Node.History", func(c *cell) error {
		got, err := c.node.History(c.begin(), first)
		if err == nil && len(got) == 0 {
			return errOmitted
		}
		return err
	}},
	{"cluster.Node.PauseKind", func(c *cell) error {
		c.hasEffect = func() bool { return c.findPause(c.ctx) == nil }
		return c.pauseKind(c.begin())
	}},
	{"cluster.Node.PauseKind with a worker", func(c *cell) error {
		c.onCleanup(func() { _ = c.node.ResumeKind(c.ctx, task[idle]{}.Kind()) })
		return c.node.PauseKind(c.begin(), task[idle]{}.Kind())
	}},
	{"cluster.Node.PausedKinds", func(c *cell) error {
		c.must(c.pauseKind(c.ctx))
		return c.findPause(c.begin())
	}},
	{"cluster.Node.ResumeKind", func(c *cell) error {
		c.must(c.pauseKind(c.ctx))
		c.hasEffect = func() bool { return errors.Is(c.findPause(c.ctx), errWrongResult) }
		return c.node.ResumeKind(c.begin(), c.id)
	}},
	{"cluster.Node.PauseOn", func(c *cell) error {
		c.onCleanup(func() { _ = c.worker.Resume(task[idle]{}.Kind()) })
		return c.node.PauseOn(c.begin(), task[idle]{}.Kind(), first)
	}},
	{"cluster.Node.ResumeOn", func(c *cell) error {
		return c.node.ResumeOn(c.begin(), c.message().Kind())
	}},
	{"cluster.Node.RewindGroup", func(c *cell) error {
		c.subscribe()
		return c.node.RewindGroup(c.begin(), c.id, time.Time{})
	}},
	{"cluster.Node.SkipGroup", func(c *cell) error {
		c.subscribe()
		return c.node.SkipGroup(c.begin(), c.id, time.Time{})
	}},
	{"cluster.Node.Unsubscribe", func(c *cell) error {
		c.subscribe()
		return c.node.Unsubscribe(c.begin(), c.id, task[body]{}.Kind())
	}},
	{"cluster.Node.Provision", func(c *cell) error {
		return c.node.Provision(c.begin(), jetstream.StreamConfig{Name: c.id, Subjects: []string{c.id}})
	}},
	{"cluster.Streams.List", func(c *cell) error {
		got, err := c.node.Streams().List(c.begin())
		return expectOne(err, got, func(s cluster.Stream) bool { return s.Name == "work" })
	}},
	{"cluster.Streams.Get", func(c *cell) error {
		got, err := c.node.Streams().Get(c.begin(), "work")
		return expect(err, got.Name, "work")
	}},
	{"cluster.Streams.Update", func(c *cell) error {
		limits := c.growLimits()
		got, err := c.node.Streams().Update(c.begin(), "dead", limits)
		return expect(err, got.Limits.MaxBytes, limits.MaxBytes)
	}},
	{"cluster.Streams.ForceUpdate", func(c *cell) error {
		c.post() // That creates the stream.
		limits := c.growLimits()
		got, err := c.node.Streams().ForceUpdate(c.begin(), "topics", limits)
		return expect(err, got.Limits.MaxBytes, limits.MaxBytes)
	}},
	{"cluster.Streams.Upgrade", func(c *cell) error {
		changed, err := c.node.Streams().Upgrade(c.begin())
		return expect(err, len(changed), 0)
	}},
	{"cluster.QueuedMessages.Count", func(c *cell) error {
		c.enqueue()
		got, err := c.node.Queued().Count(c.begin(), c.selectQueued())
		return expect(err, got, 1)
	}},
	{"cluster.QueuedMessages.Find", func(c *cell) error {
		c.enqueue()
		got, err := collect(c.node.Queued().Find(c.begin(), c.selectQueued()))
		return expect(err, len(got), 1)
	}},
	{"cluster.QueuedMessages.Get", func(c *cell) error {
		ref := c.enqueue()
		got, err := c.node.Queued().Get(c.begin(), ref)
		return expect(err, got.ID, c.id)
	}},
	{"cluster.QueuedMessages.Drop", func(c *cell) error {
		ref := c.enqueue()
		c.hasEffect = c.isDequeued(ref)
		return c.node.Queued().Drop(c.begin(), ref)
	}},
	{"cluster.QueuedMessages.DropAll", func(c *cell) error {
		c.hasEffect = c.isDequeued(c.enqueue())
		got, err := c.node.Queued().DropAll(c.begin(), c.selectQueued())
		return expect(err, got, 1)
	}},
	{"cluster.QueuedMessages.DeadLetter", func(c *cell) error {
		ref := c.enqueue()
		c.hasEffect = c.isDequeued(ref)
		return c.node.Queued().DeadLetter(c.begin(), ref)
	}},
	{"cluster.QueuedMessages.RunNow", func(c *cell) error {
		ref := c.enqueue()
		c.hasEffect = c.isHandled
		return c.node.Queued().RunNow(c.begin(), ref)
	}},
	{"routing.DeadLetters.List", func(c *cell) error {
		c.addDeadLetter()
		got, err := collect(c.node.DeadLetters().List(c.begin(), task[doomed]{}.Kind()))
		return expectOne(err, got, func(l cluster.DeadLetter) bool { return l.ID == c.id })
	}},
	{"routing.DeadLetters.Find", func(c *cell) error {
		c.addDeadLetter()
		got, err := collect(c.node.DeadLetters().Find(c.begin(), c.selectDead()))
		return expect(err, len(got), 1)
	}},
	{"routing.DeadLetters.Groups", func(c *cell) error {
		c.addDeadLetter()
		got, err := c.node.DeadLetters().Groups(c.begin(), c.selectDead())
		return expect(err, len(got), 1)
	}},
	{"routing.DeadLetters.Get", func(c *cell) error {
		seq := c.addDeadLetter()
		got, err := c.node.DeadLetters().Get(c.begin(), seq)
		return expect(err, got.ID, c.id)
	}},
	{"routing.DeadLetters.Replay", func(c *cell) error {
		seq := c.addDeadLetter()
		c.hasEffect = c.isHandled
		return c.node.DeadLetters().Replay(c.begin(), seq)
	}},
	{"routing.DeadLetters.ReplayAll", func(c *cell) error {
		c.addDeadLetter()
		c.hasEffect = c.isHandled
		got, err := c.node.DeadLetters().ReplayAll(c.begin(), c.selectDead())
		return expect(err, got, 1)
	}},
	{"routing.DeadLetters.Drop", func(c *cell) error {
		seq := c.addDeadLetter()
		c.hasEffect = c.hasNoDeadLetter
		return c.node.DeadLetters().Drop(c.begin(), seq)
	}},
	{"routing.DeadLetters.DropAll", func(c *cell) error {
		c.addDeadLetter()
		c.hasEffect = c.hasNoDeadLetter
		got, err := c.node.DeadLetters().DropAll(c.begin(), c.selectDead())
		return expect(err, got, 1)
	}},
}

var errOmitted = errors.New("a node is omitted")

func (c *cell) pauseKind(ctx context.Context) error {
	c.onCleanup(func() { _ = c.node.ResumeKind(c.ctx, c.id) })
	return c.node.PauseKind(ctx, c.id)
}

func (c *cell) findPause(ctx context.Context) error {
	got, err := c.node.PausedKinds(ctx)
	return expectOne(err, got, func(p cluster.PausedKind) bool { return p.Kind == c.id })
}

// subscribe starts a consumer group with the name c.id.
func (c *cell) subscribe() {
	c.onCleanup(func() { _ = c.node.Unsubscribe(c.ctx, c.id, task[body]{}.Kind()) })
	n := c.addNode("")
	cluster.Subscribe(n, c.id, func(context.Context, *cluster.Msg[task[body]]) error { return nil })
	c.must(n.Join(c.ctx))
	c.must(n.Publish(c.ctx, task[body]{}))
}

// growLimits returns limits that no earlier call has set.
func (c *cell) growLimits() cluster.StreamLimits {
	return cluster.StreamLimits{MaxBytes: c.config.MaxBytes + int64(c.cells)<<10}
}

func (c *cell) selectQueued() cluster.QueuedFilter {
	return cluster.QueuedFilter{Kind: c.message().Kind(), ID: c.id}
}

// enqueue stores a delayed message, and returns its reference.
func (c *cell) enqueue() string {
	c.must(c.node.Send(c.ctx, cluster.Any(), c.message(), cluster.ID(c.id), cluster.After(time.Hour)))
	c.onCleanup(func() { _ = c.node.Cancel(c.ctx, c.id) })

	found, err := collect(c.node.Queued().Find(c.ctx, c.selectQueued()))
	c.must(expect(err, len(found), 1))
	return found[0].Ref
}

func (c *cell) isDequeued(ref string) func() bool {
	return func() bool {
		_, err := c.node.Queued().Get(c.ctx, ref)
		return errors.Is(err, cluster.ErrNotQueued)
	}
}

func (c *cell) selectDead() cluster.DeadFilter {
	return cluster.DeadFilter{Header: "Cell", HeaderValue: c.id}
}

func (c *cell) addDeadLetter() (seq uint64) {
	c.must(c.node.Send(c.ctx, cluster.Any(), task[doomed]{Name: c.id}, cluster.ID(c.id), cluster.Header("Cell", c.id)))
	c.onCleanup(func() { _ = c.node.DeadLetters().Drop(c.ctx, seq) })

	c.await("the message is a dead letter", func() bool {
		for letter, err := range c.node.DeadLetters().Find(c.ctx, c.selectDead()) {
			c.must(err)
			seq = letter.Seq
		}
		return seq > 0
	})
	return seq
}

func (c *cell) hasNoDeadLetter() bool {
	found, err := collect(c.node.DeadLetters().Find(c.ctx, c.selectDead()))
	return err == nil && len(found) == 0
}
