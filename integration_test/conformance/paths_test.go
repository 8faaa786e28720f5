package conformance

import (
	"context"
	"fmt"
	"reflect"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// path is a column of the table: one way in which a durable message reaches its handler.
type path struct {
	name     string
	kind     string // by which pauses, dead letters and searches know the messages
	register func(n *cluster.Node, h handler, opts []cluster.HandleOption)
	send     func(ctx context.Context, n *cluster.Node, b body) error
	// confirm returns an error if the path keeps a status for a message that has been handled, and that status is wrong.
	confirm func(ctx context.Context, n *cluster.Node, name string) error
}

// handler handles the message with a name on any path.
type handler func(ctx context.Context, name string, attempt int) error

// body is the content of every message. Each message has a key and a lane of its own, which is its name.
type body struct{ Name, Padding string }

// task is a message whose kind is the name of P, so that all paths can share a cluster.
type task[P any] body

func (task[P]) Kind() string { return reflect.TypeFor[P]().Name() }

type (
	work      struct{}
	laned     struct{}
	keyed     struct{}
	mail      struct{}
	broadcast struct{}
	event     struct{}
	workJob   struct{}
	lanedJob  struct{}
	keyedJob  struct{}
	mailJob   struct{}
)

func toAny(string) cluster.Target   { return cluster.Any() }
func toFirst(string) cluster.Target { return cluster.To(first) }
func toAll(string) cluster.Target   { return cluster.All() }

// A job runs on one node, so there are no jobs to All, and an event is not a job.
var paths = []path{
	messagePath[work]("Any", toAny),
	messagePath[laned]("Lane", cluster.Lane, cluster.PerLane(nil)),
	messagePath[keyed]("Key", cluster.Key),
	messagePath[mail]("To", toFirst),
	messagePath[broadcast]("All", toAll),
	eventPath[event]("Event"),
	jobPath[workJob]("JobAny", toAny),
	jobPath[lanedJob]("JobLane", cluster.Lane, cluster.PerLane(nil)),
	jobPath[keyedJob]("JobKey", cluster.Key),
	jobPath[mailJob]("JobTo", toFirst),
}

func adapt[P any](h handler) func(context.Context, *cluster.Msg[task[P]]) error {
	return func(ctx context.Context, m *cluster.Msg[task[P]]) error { return h(ctx, m.Body.Name, m.Attempt) }
}

func noStatus(context.Context, *cluster.Node, string) error { return nil }

func messagePath[P any](name string, to func(string) cluster.Target, fixed ...cluster.HandleOption) path {
	return path{
		name: name, kind: task[P]{}.Kind(), confirm: noStatus,
		register: func(n *cluster.Node, h handler, opts []cluster.HandleOption) {
			cluster.Handle(n, adapt[P](h), append(opts, fixed...)...)
		},
		send: func(ctx context.Context, n *cluster.Node, b body) error {
			return n.Send(ctx, to(b.Name), task[P](b), cluster.ID(b.Name))
		},
	}
}

func eventPath[P any](name string) path {
	return path{
		name: name, kind: "group.on." + task[P]{}.Kind(), confirm: noStatus,
		register: func(n *cluster.Node, h handler, opts []cluster.HandleOption) {
			cluster.Subscribe(n, "group", adapt[P](h), opts...)
		},
		send: func(ctx context.Context, n *cluster.Node, b body) error {
			return n.Publish(ctx, task[P](b), cluster.ID(b.Name), cluster.OrderingKey(b.Name))
		},
	}
}

func jobPath[P any](name string, to func(string) cluster.Target, fixed ...cluster.HandleOption) path {
	return path{
		name: name, kind: task[P]{}.Kind(),
		register: func(n *cluster.Node, h handler, opts []cluster.HandleOption) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[task[P]]) (bool, error) {
				return true, adapt[P](h)(ctx, m)
			}, append(opts, fixed...)...)
		},
		send: func(ctx context.Context, n *cluster.Node, b body) error {
			return jobs.Start(ctx, n, b.Name, to(b.Name), task[P](b))
		},
		confirm: func(ctx context.Context, n *cluster.Node, name string) error {
			job, err := jobs.Get(ctx, n, name)
			if err == nil && job.State != jobs.Done {
				err = fmt.Errorf("the job %s is %s after its handler has succeeded", name, job.State)
			}
			return err
		},
	}
}
