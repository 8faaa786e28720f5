package groups

import (
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/risk"
)

// watchForMistakes warns once a minute of the subscriptions that miss events although their group is running. Whatever
// causes or ends that also ends the term, so the state at the takeover suffices.
func (d *dispatcher) watchForMistakes() {
	c, orphans := d.saved, map[string]bool{}
	for _, r := range d.reports {
		for kind := range r.Patterns {
			if c.Positions[kind] == nil {
				orphans[kind] = true
			}
		}
	}
	if len(orphans) == 0 && len(d.subs) == len(c.Positions) {
		return
	}
	d.wg.Go(func() {
		for {
			d.warnOfOrphans(slices.Sorted(maps.Keys(orphans)))
			d.warnOfStranded(c)
			if !natsio.Sleep(d.ctx, logInterval+time.Second) {
				return
			}
		}
	})
}

// warnOfOrphans logs the subscriptions that were removed while nodes still have their handlers.
func (d *dispatcher) warnOfOrphans(kinds []string) {
	for _, kind := range kinds {
		var nodes []string
		for _, m := range d.View().Handlers(kind) {
			nodes = append(nodes, m.ID)
		}
		if len(nodes) > 0 && d.mayLog("unsubscribed", kind) {
			d.Store.Log.Warn("a subscription was removed with Unsubscribe, so its running nodes get no events: "+
				"to get them, restart one of the nodes and then call RewindGroup",
				"kind", kind, "nodes", nodes, risk.Attr())
		}
	}
}

// warnOfStranded logs the backlogs that a change of pattern has left behind.
func (d *dispatcher) warnOfStranded(c *groupstate.Checkpoint) {
	stranded, _ := d.stored.FindStranded(d.ctx, d.reader, c) // After a failure, the next round tries again.
	for _, s := range stranded {
		if d.mayLog("stranded", s.Kind+" "+s.Successor) {
			d.Store.Log.Warn("a subscription without nodes has events that its successor started too late for: "+
				"call RewindGroup for the successor with the time of the oldest, and then Unsubscribe",
				"kind", s.Kind, "successor", s.Successor, "oldest", s.Oldest.UTC().Format(time.RFC3339Nano), risk.Attr())
		}
	}
}
