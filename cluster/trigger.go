package cluster

import "context"

// TriggerSchedule runs a schedule now: it sends the schedule's message once, to the same target as a tick. The regular
// ticks do not move. The run has its own Msg.ID and is subject to [SkipIfBusy]. TriggerSchedule returns when the message
// is stored, and also works on an observer.
//
// The error wraps [ErrNoSchedule] if no schedule has that name, or [ErrFull].
func (n *Node) TriggerSchedule(ctx context.Context, name string) error {
	return prefixError(n.router.TriggerSchedule(ctx, name))
}
