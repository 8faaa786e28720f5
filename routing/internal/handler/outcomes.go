package handler

import "sync/atomic"

// activity lets a leaving node tell a wait for the application from a wait for NATS.
type activity struct {
	hooks        atomic.Int32 // running calls of OnDeadLetter
	outcomes     atomic.Int32 // runs of jobs that are storing their outcome
	lostOutcomes atomic.Int32 // runs of jobs that have failed to do that
}

// CountActive returns how many handlers and hooks are running the application's code, and how many jobs are storing their
// outcome.
func (r *Runner) CountActive() (handlers, outcomes int) {
	outcomes = int(r.activity.outcomes.Load())
	handlers = max(r.Meter.Stats().InFlight-outcomes, 0)
	return handlers + int(r.activity.hooks.Load()), outcomes
}

// CountLostOutcomes returns how many runs of jobs have had to be repeated because their outcome was not stored.
func (r *Runner) CountLostOutcomes() int { return int(r.activity.lostOutcomes.Load()) }

// BeginOutcome implements jobrun.Run.
func (s *runContext) BeginOutcome() { s.runner.activity.outcomes.Add(1) }

// EndOutcome implements jobrun.Run.
func (s *runContext) EndOutcome(isLost bool) {
	if isLost {
		s.runner.activity.lostOutcomes.Add(1)
	}
	s.runner.activity.outcomes.Add(-1)
}
