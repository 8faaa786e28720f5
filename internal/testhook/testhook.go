// Package testhook connects the library to package clustertest, for the few things that a test harness cannot observe or
// simulate from the outside, such as unsent outbox rows, the progress of topic followers, the tasks of spreads, and the
// age of deduplication IDs.
//
// It has no global state. clustertest attaches its [Harness] to the connection of each node that it starts, and every
// other connection gets one that does nothing.
package testhook

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

// Harness is the test harness that runs a node. Its methods are safe for concurrent use.
type Harness interface {
	// Now returns the simulated time, which includes the periods that the test has skipped.
	Now() time.Time

	// SkippedSince returns how much time the test has skipped since a real time, such as the timestamp of a message.
	SkippedSince(time.Time) time.Duration

	// DeduplicationID returns the ID under which the server deduplicates a message. The server measures its window in
	// real time, so the result for an id changes whenever the window has passed in simulated time.
	DeduplicationID(id string) string

	// ExpireMessage deletes the last message on a subject if its TTL has passed in simulated time.
	ExpireMessage(ctx context.Context, stream, subject string)

	// TrackFollower registers a follower of a topic until stop is called. The follower calls report with the sequence
	// number up to which it has processed the topic, starting as soon as it knows where to begin.
	TrackFollower(topic string) (report func(seq uint64), stop func())

	// TrackDatabase registers a database for the lifetime of the node.
	TrackDatabase(Database)

	// TrackStore registers a state store for the lifetime of the node.
	TrackStore(name string, hasUnsent func(context.Context) (bool, error))
}

// Database gives the harness access to the tables of package sqltx.
type Database struct {
	// CountOutbox returns the number of committed messages that have yet to be sent.
	CountOutbox func(context.Context) (int64, error)
	// PruneInbox deletes a page of the inbox rows that have expired by Harness.Now, and reports whether more may remain.
	PruneInbox func(context.Context) (more bool, err error)
	// ClearInbox is PruneInbox for all handled messages.
	ClearInbox func(context.Context) (more bool, err error)
	// ReadOutbox returns the packed messages that a transaction sees. Unless the transaction is known to be one of this
	// database, it reads the outbox in the transaction's current schema.
	ReadOutbox func(ctx context.Context, tx any, isOwn bool) ([][]byte, error)
	// Name is the same on all nodes that use the database.
	Name string
}

// Of returns the harness of a connection. Outside of clustertest, it uses real time and has no effect.
func Of(nc *nats.Conn) Harness {
	if nc != nil {
		if h, ok := nc.Opts.InProcessServer.(Harness); ok {
			return h
		}
	}
	return production{}
}

// Active reports whether a connection belongs to a node that clustertest runs.
func Active(nc *nats.Conn) bool { return Of(nc) != production{} }

type inputKey struct{}

// OnInput returns a context for a handler, in which [ReportInput] calls report.
func OnInput(ctx context.Context, report func(contentType string, data []byte)) context.Context {
	return context.WithValue(ctx, inputKey{}, report)
}

// ReportInput tells the harness, if there is one, that a job runs with another input than its message has.
func ReportInput(ctx context.Context, contentType string, data []byte) {
	if report, ok := ctx.Value(inputKey{}).(func(string, []byte)); ok {
		report(contentType, data)
	}
}

type turnsKey struct{}

// WithMaxNodesWithoutTurns returns a context for Join, under which the nodes of a work queue take turns at pulling if there
// are more than the given number. It is for the simulator, whose clusters are far smaller than the real threshold.
func WithMaxNodesWithoutTurns(ctx context.Context, nodes int) context.Context {
	return context.WithValue(ctx, turnsKey{}, nodes)
}

// MaxNodesWithoutTurns returns the number from [WithMaxNodesWithoutTurns], or 0.
func MaxNodesWithoutTurns(ctx context.Context) int {
	nodes, _ := ctx.Value(turnsKey{}).(int)
	return nodes
}

type production struct{}

func (production) Now() time.Time                                { return time.Now() }
func (production) SkippedSince(time.Time) time.Duration          { return 0 }
func (production) DeduplicationID(id string) string              { return id }
func (production) ExpireMessage(context.Context, string, string) {}
func (production) TrackDatabase(Database)                        {}

func (production) TrackStore(string, func(context.Context) (bool, error)) {}

func (production) TrackFollower(string) (func(uint64), func()) { return func(uint64) {}, func() {} }
