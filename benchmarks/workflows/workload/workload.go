// Package workload defines the workflow that the suite "workflows" runs on every engine, and the client that measures
// it. It imports only the standard library, because the module of the peers uses it too.
//
// The workflow runs two steps, waits for a signal, and runs a third step:
//
//	text := id
//	text = Step(text, "reserve")
//	text = Step(text, "ask")
//	probe.MarkWaiting(id)
//	value := <the signal named SignalName>
//	probe.MarkResumed(id)
//	return Step(text, value)
package workload

import (
	"context"
	"sync"
	"time"
)

const (
	// Clients is the number of goroutines that start workflows, send signals and fetch results.
	Clients = 64
	// SignalName is the name of the signal that the workflow waits for.
	SignalName = "approval"
	// SignalTimeout is how long the workflow waits for its signal.
	SignalTimeout = time.Hour
)

// FirstSteps returns the names of the steps before the wait.
func FirstSteps() []string { return []string{"reserve", "ask"} }

// Step is the body of every step. Each step extends the result of the previous one, so the result of a workflow proves
// that all steps ran in order and that the signal's value arrived.
func Step(_ context.Context, text, word string) (string, error) { return text + " " + word, nil }

// Engine is a client and a worker of one workflow engine, in the same process.
type Engine interface {
	// Start durably starts a workflow, and returns a function that waits for its result.
	Start(ctx context.Context, id string) (Result, error)
	// Signal durably sends a value to a workflow.
	Signal(ctx context.Context, id, value string) error
	// Close stops the worker and disconnects.
	Close()
}

// Result waits until a workflow has finished, and returns its result.
type Result func(context.Context) (string, error)

// Probe tells the client how far each workflow has come. Its methods do not block and ignore repeated calls, because
// engines replay workflows.
type Probe struct {
	runs sync.Map // of *run, by ID
}

// run is one execution of the workflow.
type run struct {
	id, value        string
	result           Result
	waiting, resumed chan time.Time
}

// MarkWaiting reports that a workflow is about to wait for its signal.
func (p *Probe) MarkWaiting(id string) {
	if r, ok := p.runs.Load(id); ok {
		offerTime(r.(*run).waiting)
	}
}

// MarkResumed reports that a workflow has received its signal.
func (p *Probe) MarkResumed(id string) {
	if r, ok := p.runs.Load(id); ok {
		offerTime(r.(*run).resumed)
	}
}

func offerTime(c chan<- time.Time) {
	select {
	case c <- time.Now():
	default:
	}
}
