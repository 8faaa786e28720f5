package joblink

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/job/jobmeter"
	"github.com/catga/catga-go/internal/job/jobrecord"
)

// The interfaces in this file are found with type assertions, so each implementation asserts that it satisfies its own.
// Their type parameters are the types of package cluster with those names.

// Sender is the part of a node's nodelocal.Internals that package jobs needs.
type Sender[Target, Message, SendOption, Raw any] interface {
	// PrepareSend validates and encodes a message like Node.Send, without storing it. Unless it fails, the caller must
	// call end with the result of the send.
	PrepareSend(context.Context, Target, Message, []SendOption) (_ context.Context, _ jobrecord.Message, end func(error), _ error)
	// SendPrepared stores such a message.
	SendPrepared(context.Context, jobrecord.Message) error
	// SendAllPrepared stores up to 1,000 of them in any order, and returns the result of each.
	SendAllPrepared(context.Context, []jobrecord.Message) []error
	// EncodeMessage encodes a message with the codec of the node.
	EncodeMessage(Message) (Raw, error)
	// ParseID returns the ID among options that may set nothing else.
	ParseID([]SendOption) (id string, unique bool, err error)
	// JobMeter returns the meter in which the node counts the outcomes of jobs.
	JobMeter() *jobmeter.Meter
	// Trusted returns a context that is canceled before other nodes can declare this one dead. The node must have joined.
	Trusted() context.Context
}

// HandleOption is the cluster.HandleOption with which package jobs identifies its handlers.
type HandleOption[RetryPolicy, Handler any] interface {
	// IsUnfinishedJob reports whether the message with this ID is a job that has a record and can still run.
	IsUnfinishedJob(ctx context.Context, id string) (bool, error)
	// WrapJobHandler returns the handler of a kind as package jobs needs it, given that handler inside all middleware.
	WrapJobHandler(kind string, policy RetryPolicy, h Handler) Handler
}

// KeyTarget is the result of cluster.Key.
type KeyTarget interface{ OrderingKey() string }

// RetryError is an error that may have chosen the delay of its retry with cluster.RetryAfter.
type RetryError interface {
	error
	RetryDelay() (delay time.Duration, ok bool)
}
