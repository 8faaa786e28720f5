package conformance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
)

// sendOperations has a row for each delivery path.
func sendOperations() (all []operation) {
	for _, p := range paths {
		name := "cluster.Node.Send "
		if p.name == "Event" {
			name = "cluster.Node.Publish "
		} else if slices.ContainsFunc(listJobPaths(), func(job path) bool { return job.name == p.name }) {
			name = "jobs.Start "
		}

		all = append(all, operation{name + p.name, func(c *cell) error {
			return p.send(c.beginSend(), c.node, body{Name: c.id})
		}})
	}
	return all
}

var messageOperations = []operation{
	{"cluster.Node.Send without an ID", func(c *cell) error {
		return c.node.Send(c.beginSend(), cluster.Any(), c.message())
	}},
	{"cluster.Node.Send delayed", func(c *cell) error {
		return c.node.Send(c.beginSend(), cluster.Any(), c.message(), cluster.After(time.Second))
	}},
	{"cluster.Node.Send that replaces", func(c *cell) error {
		c.must(c.node.Send(c.ctx, cluster.Any(), task[work]{}, cluster.ID(c.id), cluster.After(24*time.Hour)))
		return c.node.Send(c.beginSend(), cluster.Any(), c.message(), cluster.ID(c.id), cluster.After(time.Second))
	}},
	{"cluster.Node.Send that replaces a due message", func(c *cell) error {
		c.must(c.node.Send(c.ctx, cluster.Any(), task[work]{}, cluster.ID(c.id), cluster.After(time.Nanosecond)))
		return c.node.Send(c.beginSend(), cluster.Any(), c.message(), cluster.ID(c.id), cluster.After(time.Second))
	}},
	{"cluster.Node.Broadcast", func(c *cell) error {
		return c.node.Broadcast(c.beginSend(), task[broadcast]{Name: c.id})
	}},
	{"cluster.Node.SendBatch", func(c *cell) error {
		return c.node.SendBatch(c.beginSend(), cluster.Any(), []cluster.Message{task[work]{}, c.message()})
	}},
	{"cluster.Node.SendBatch to a key", func(c *cell) error {
		return c.node.SendBatch(c.beginSend(), cluster.Key(c.id), []cluster.Message{task[keyed]{}, task[keyed]{Name: c.id}})
	}},
	{"cluster.Node.Pack", func(c *cell) error {
		packed, err := c.node.Pack(c.begin(), cluster.Any(), c.message())
		return expect(err, len(packed), 1)
	}},
	{"cluster.Node.SendPacked", func(c *cell) error {
		packed, err := c.node.Pack(c.ctx, cluster.Any(), c.message())
		c.must(err)
		return c.node.SendPacked(c.beginSend(), packed)
	}},
	{"cluster.Node.Cancel", func(c *cell) error {
		c.hasEffect = c.isDequeued(c.enqueue())
		return c.node.Cancel(c.begin(), c.id)
	}},
	{"cluster.Call", func(c *cell) error {
		c.needsOutcome = true
		got, err := cluster.Call(c.begin(), c.node, cluster.Any(), question{})
		return expect(err, got, answer)
	}},
	{"cluster.Call with Idempotent", func(c *cell) error {
		c.needsOutcome = true
		got, err := cluster.Call(c.begin(), c.node, cluster.Any(), question{}, cluster.Idempotent())
		return expect(err, got, answer)
	}},
	{"cluster.Node.CallRaw", func(c *cell) error {
		c.needsOutcome = true
		got, err := c.node.CallRaw(c.begin(), cluster.To(first), cluster.Raw{Name: "question", Data: []byte("{}")})
		return expect(err, string(got.Data), fmt.Sprint(answer))
	}},
	{"cluster.Gather", func(c *cell) error {
		got, err := collect(cluster.Gather(c.begin(), c.node, cluster.All(), question{}))
		return expect(err, len(got), 1)
	}},
	{"cluster.Node.GatherRaw", func(c *cell) error {
		got, err := collect(c.node.GatherRaw(c.begin(), cluster.All(), cluster.Raw{Name: "question", Data: []byte("{}")}))
		return expect(err, len(got), 1)
	}},
	{"cluster.Read", func(c *cell) error {
		c.post()
		got, err := collect(cluster.Read[task[work]](c.begin(), c.node, c.id, cluster.Last(5)))
		return expect(err, len(got), 1)
	}},
	{"cluster.Follow", func(c *cell) error {
		c.post()
		ctx := c.begin()
		messages := cluster.Follow[task[work]](ctx, c.node, c.id, cluster.Last(5))
		return watchFor(ctx, messages, func(m *cluster.Msg[task[work]]) bool { return m.Body.Name == c.id })
	}},
	{"cluster.Node.Topics", func(c *cell) error {
		c.post()
		got, err := c.node.Topics(c.begin())
		return expectOne(err, got, func(topic cluster.TopicInfo) bool { return topic.Name == c.id })
	}},
	{"cluster.Node.Schedule", func(c *cell) error {
		c.hasEffect = func() bool { return c.findSchedule(c.ctx) == nil }
		return c.schedule(c.begin())
	}},
	{"cluster.Node.Schedules", func(c *cell) error {
		c.must(c.schedule(c.ctx))
		return c.findSchedule(c.begin())
	}},
	{"cluster.Node.TriggerSchedule", func(c *cell) error {
		c.must(c.schedule(c.ctx))
		c.hasEffect = c.isHandled
		return c.node.TriggerSchedule(c.begin(), c.id)
	}},
	{"cluster.Node.PauseSchedule", func(c *cell) error {
		c.must(c.schedule(c.ctx))
		c.hasEffect = func() bool { return c.hasSchedule(true) }
		return c.node.PauseSchedule(c.begin(), c.id)
	}},
	{"cluster.Node.ResumeSchedule", func(c *cell) error {
		c.must(c.schedule(c.ctx))
		c.must(c.node.PauseSchedule(c.ctx, c.id))
		c.hasEffect = func() bool { return c.hasSchedule(false) }
		return c.node.ResumeSchedule(c.begin(), c.id)
	}},
	{"cluster.Node.Unschedule", func(c *cell) error {
		c.must(c.schedule(c.ctx))
		c.hasEffect = func() bool { return errors.Is(c.findSchedule(c.ctx), errWrongResult) }
		return c.node.Unschedule(c.begin(), c.id)
	}},
}

func (c *cell) message() task[work] { return task[work]{Name: c.id} }

func (c *cell) isHandled() bool { return c.hasSucceeded(c.id) }

// beginSend is begin for a call that stores a message with the name c.id.
func (c *cell) beginSend() context.Context {
	c.needsOutcome = true
	c.hasEffect = c.isHandled
	return c.begin()
}

func (c *cell) post() { c.must(c.node.Send(c.ctx, cluster.Topic(c.id), c.message())) }

func (c *cell) schedule(ctx context.Context) error {
	c.onCleanup(func() { _ = c.node.Unschedule(c.ctx, c.id) })
	return c.node.Schedule(ctx, c.id, "@yearly", c.message())
}

func (c *cell) findSchedule(ctx context.Context) error {
	got, err := c.node.Schedules(ctx)
	return expectOne(err, got, func(s cluster.Schedule) bool { return s.Name == c.id })
}

func (c *cell) hasSchedule(isPaused bool) bool {
	all, _ := c.node.Schedules(c.ctx)
	return slices.ContainsFunc(all, func(s cluster.Schedule) bool { return s.Name == c.id && s.Paused == isPaused })
}
