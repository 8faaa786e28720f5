// Package core holds the parts of a node that the packages around cluster use beyond its public API. [Of] is the only way
// to reach them. They live as long as the node does, without a package-level map of nodes.
package core

import (
	"context"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/inspect/vitals"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing"
)

// Parts are the parts of one node.
type Parts struct {
	Router *routing.Router
	// Registry is nil before Join, and each attempt to join replaces it. Handlers may use it before Join returns.
	Registry    atomic.Pointer[kvregistry.Registry]
	Directories Directories
	Callers     *vitals.Callers
	Outboxes    *vitals.Outboxes
	// Sending is Config.Sending of package cluster, and may be nil.
	Sending func(ctx context.Context, verb, kind string) (context.Context, func(error))

	// Tasks run for as long as the node is a member, and must be added before it joins. FinalTasks run during a graceful
	// shutdown, after the last handler. The node gives them little time, and may skip them.
	Tasks, FinalTasks TaskList
	Services          Services

	// Editor is nil unless package stateedit has created the node. state.Open then stores the editor of the store there. Such a
	// store may change the settings of its stream despite Config.NoProvision, and relays no messages.
	Editor *statestores.Editor
	// Operator is nil unless the node belongs to the catga command, which sets it.
	Operator Operator

	// PendingOwnership describes a change of readiness or tasks that the node has not published or applied yet, or returns
	// "". RunningTasks returns the keys whose tasks are running, or false without such a spread. Both serve clustertest.
	PendingOwnership func(context.Context) string
	RunningTasks     func(spread string) (keys []string, ok bool)

	values sync.Map // see Get
}

// Operator is the user of the catga command, who follows the bulk operations of package jobs.
type Operator interface {
	// ConfirmCancel is called before jobs.CancelAll changes anything, which it does only if the result is nil.
	ConfirmCancel(jobs int) error
	// ShowProgress is called for each job, also concurrently. verb is a word such as "Found". A total of 0 is unknown.
	ShowProgress(verb string, done, total int)
}

// ShowProgress passes the progress of a bulk operation to the Operator, if there is one.
func (p *Parts) ShowProgress(verb string, done, total int) {
	if p.Operator != nil {
		p.Operator.ShowProgress(verb, done, total)
	}
}

// Node is a *cluster.Node, which embeds a [Holder].
type Node interface{ heldParts() *Parts }

// Holder has no exported methods, so embedding it adds nothing to the API of a node.
type Holder struct{ parts Parts }

func (h *Holder) heldParts() *Parts { return &h.parts }

// Of returns the parts of a node.
func Of(n Node) *Parts { return n.heldParts() }

// Get returns the node's value of type T, in which another package keeps its state, and calls create if there is none yet.
// Concurrent first calls may each call create, but all get the same value.
func Get[T any](n Node, create func() T) T {
	key := reflect.TypeFor[T]()
	value, ok := Of(n).values.Load(key)
	if !ok {
		value, _ = Of(n).values.LoadOrStore(key, create())
	}
	return value.(T)
}

// BeginSend calls the Sending hook, if there is one. The caller must pass its result to end.
func (p *Parts) BeginSend(ctx context.Context, verb, kind string) (_ context.Context, end func(error)) {
	record := p.Callers.Recorder(vitals.Operation{Verb: verb, Of: kind})
	if p.Sending == nil {
		return ctx, record
	}
	ctx, endHook := p.Sending(ctx, verb, kind)
	return ctx, func(err error) {
		record(err)
		endHook(err)
	}
}
