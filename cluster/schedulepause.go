package cluster

import "context"

// PauseSchedule skips the ticks of one schedule until [Node.ResumeSchedule]. The pause is stored in NATS, and outlasts any
// call of [Node.Schedule], even one that changes the schedule or has [RunOnStart]. [Node.Unschedule] ends it.
//
// Skipped ticks never run; to hold ticks instead, use [Node.PauseKind]. Earlier ticks still run and are retried, and
// [Node.TriggerSchedule] still works. PauseSchedule is idempotent, and also works on an observer.
//
// NATS keeps storing an empty message for each tick, which the nodes discard. While no node is running, those messages count
// as waiting.
//
// The error wraps [ErrNoSchedule] if no schedule has that name, or [ErrSchedule] for an @at schedule. A paused schedule cannot
// be changed into one either.
func (n *Node) PauseSchedule(ctx context.Context, name string) error {
	return prefixError(n.router.PauseSchedule(ctx, name))
}

// ResumeSchedule undoes [Node.PauseSchedule]. An @every interval restarts. It returns nil if the schedule is not paused, and
// the error wraps [ErrNoSchedule] if no schedule has that name.
func (n *Node) ResumeSchedule(ctx context.Context, name string) error {
	return prefixError(n.router.ResumeSchedule(ctx, name))
}
