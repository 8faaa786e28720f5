package gauges

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/inspect/overview"
)

// This file has no clock and does no I/O.

// RecentPeriod is how long a lost node counts as recent.
const RecentPeriod = 15 * time.Minute

// reading collects samples by [Metric.Name].
type reading struct {
	now     time.Time // by the server's clock
	samples map[string][]Sample
}

func (r reading) add(name string, value float64, labels ...string) {
	r.samples[name] = append(r.samples[name], Sample{value, labels})
}

func (r reading) age(t time.Time) float64 { return max(r.now.Sub(cmp.Or(t, r.now)), 0).Seconds() }

func oneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

func (r reading) addNode(kinds []cluster.KindStats, jobs []cluster.JobStats) {
	for _, s := range kinds {
		r.add("catga.handlers.active", float64(s.InFlight), "kind", s.Kind)
	}
	for _, s := range jobs {
		for outcome, n := range Outcomes(s) {
			r.add("catga.jobs.ended", float64(n), "kind", s.Kind, "outcome", outcome)
		}
		r.add("catga.jobs.step_failures", float64(s.FailedSteps), "kind", s.Kind, "type", "step")
		r.add("catga.jobs.step_failures", float64(s.FailedUndos), "kind", s.Kind, "type", "undo")
		r.add("catga.jobs.missed_signals", float64(s.MissedSignals), "kind", s.Kind)
	}
}

// Outcomes yields the name and the count of each outcome of jobs, the worst first.
func Outcomes(s cluster.JobStats) iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		counts := []uint64{s.Failed, s.Undone, s.TimedOut, s.Rejected, s.Canceled, s.Done}
		for i, name := range []string{"failed", "undone", "timed_out", "rejected", "canceled", "done"} {
			if !yield(name, counts[i]) {
				return
			}
		}
	}
}

func (r reading) addMembers(v cluster.View, o overview.Snapshot) {
	var up, lost float64
	for _, m := range v.Members {
		up += oneIf(m.State == cluster.Online)
	}
	for _, m := range v.Offline {
		lost += oneIf(isLost(m) && r.now.Sub(m.LastSeen) < RecentPeriod)
	}
	r.add("catga.members", up, "state", "up")
	r.add("catga.members", float64(len(v.Members))-up, "state", "leaving")
	r.add("catga.members", lost, "state", "lost")
	for _, m := range slices.Concat(v.Members, v.Offline) {
		if crashes := len(ListLosses(m, r.now)); crashes > 0 {
			r.add("catga.member.crashes", float64(crashes), "node", m.ID)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(o.Unreachable)) {
		r.add("catga.member.unreachable_peers", float64(len(o.Unreachable[id])), "node", id)
	}
	for _, id := range slices.Sorted(maps.Keys(o.Starved)) {
		r.add("catga.member.starved", o.Starved[id].Seconds(), "node", id)
	}
	for _, id := range slices.Sorted(maps.Keys(o.Mail)) {
		r.add("catga.mailbox.waiting", float64(o.Mail[id]), "node", id)
		r.add("catga.mailbox.oldest", r.age(o.OldestMail[id]), "node", id)
	}
}

func isLost(m cluster.Member) bool {
	return m.State == cluster.Offline && m.Reason != cluster.ReasonLeft && !m.Retired
}

// ListLosses returns the recent incarnations of a node that were lost, newest first. Each has its LastSeen. A graceful
// shutdown or a retirement clears the list.
func ListLosses(m cluster.Member, now time.Time) (losses []cluster.Member) {
	if isLost(m) {
		losses = append(losses, m)
	} else if m.State == cluster.Offline {
		return nil
	}
	for p := m.Previous; p != nil; p = p.Previous {
		loss := *p
		loss.LastSeen = cmp.Or(p.LastSeen, m.Started) // It restarted before any monitor had noticed.
		losses = append(losses, loss)
	}
	return slices.DeleteFunc(losses, func(loss cluster.Member) bool { return now.Sub(loss.LastSeen) >= RecentPeriod })
}

// addOwners never uses the keys of tasks as labels, because they are customer data and unbounded in number.
func (r reading) addOwners(o overview.Snapshot) {
	for _, s := range o.Spreads {
		r.add("catga.spread.keys", float64(s.Keys), "spread", s.Name)
		r.add("catga.spread.failing", float64(s.Failing), "spread", s.Name)
		r.add("catga.spread.blocked", float64(s.Blocked), "spread", s.Name)
		r.add("catga.spread.lists_differ", oneIf(s.ListsDiffer), "spread", s.Name)
		for _, node := range slices.Sorted(maps.Keys(s.Running)) {
			r.add("catga.spread.running", float64(s.Running[node]), "spread", s.Name, "node", node)
		}
	}
	for _, e := range o.FailingElections {
		r.add("catga.leader.failing", 1, "election", e.Name)
	}
}

func (r reading) addOutboxes(o overview.Snapshot) {
	outboxes := o.Symptoms.Outboxes
	for _, database := range slices.Sorted(maps.Keys(outboxes)) {
		if outbox := outboxes[database]; outbox.IsReadable { // A zero would look healthy.
			r.add("catga.outbox.oldest", outbox.Oldest.Seconds(), "database", database)
		}
	}
}

func (r reading) addKinds(v cluster.View, o overview.Snapshot) {
	for _, k := range o.Kinds {
		r.add("catga.queue.waiting", float64(k.Waiting), "kind", k.Kind)
		r.add("catga.queue.oldest", oneIf(k.Waiting > 0)*r.age(k.Oldest), "kind", k.Kind)
		r.add("catga.queue.retrying", float64(k.Retrying), "kind", k.Kind)
		r.add("catga.queue.handlers", float64(len(v.Handlers(k.Kind))), "kind", k.Kind)
		r.add("catga.queue.paused_handlers", float64(k.Paused), "kind", k.Kind)
		r.add("catga.dead_letters", float64(k.Dead), "kind", k.Kind)
	}
	for _, f := range o.Failures {
		scope := "message"
		if f.Widespread {
			scope = "kind"
		}
		r.add("catga.queue.failing", r.age(f.Since), "kind", f.Kind, "scope", scope)
	}
	for _, in := range o.JobIncidents {
		r.add("catga.jobs.incident", r.age(in.Since), "kind", in.Kind, "problem", in.Problem)
	}
	for _, p := range o.PausedKinds {
		r.add("catga.queue.paused", r.age(p.Since), "kind", p.Kind)
		r.add("catga.queue.unconfirmed_handlers", float64(len(p.Unconfirmed)), "kind", p.Kind)
	}
}

// addFlows never uses the names of lanes and keys as labels, because they are customer data and unbounded in number.
func (r reading) addFlows(o overview.Snapshot) {
	for _, f := range o.Flows {
		for _, limit := range []cluster.Bottleneck{
			cluster.BottleneckKindRate, cluster.BottleneckLaneRate, cluster.BottleneckLaneConcurrency, cluster.BottleneckLanePaused,
			cluster.BottleneckClusterLimit, cluster.BottleneckSlots, cluster.BottleneckPerLane, cluster.BottleneckBackoff,
			cluster.BottleneckSharedLimit,
		} {
			r.add("catga.queue.held", oneIf(f.HeldBy == limit), "kind", f.Kind, "limit", string(limit))
		}
		var largest, full float64
		for _, l := range f.Largest {
			largest = max(largest, float64(l.Waiting))
			full += oneIf(l.Full)
		}
		r.add("catga.queue.unlimited_handlers", float64(len(f.Unlimited)), "kind", f.Kind)
		r.add("catga.lanes.active", float64(f.Lanes), "kind", f.Kind)
		r.add("catga.lanes.paused_backlog", float64(f.Paused), "kind", f.Kind)
		r.add("catga.lanes.largest_backlog", largest, "kind", f.Kind)
		r.add("catga.lanes.full", full, "kind", f.Kind)
	}
	for n, k := range o.Keys {
		if n == 0 || o.Keys[n-1].Kind != k.Kind { // The longest key of each kind comes first.
			r.add("catga.queue.largest_key", float64(k.Waiting), "kind", k.Kind)
		}
	}
}

func (r reading) addGroups(o overview.Snapshot) {
	for _, s := range o.Subscriptions {
		labels := []string{"group", s.Group, "kind", s.Kind}
		r.add("catga.group.readable", oneIf(s.Err == nil), labels...)
		if s.Err != nil { // Zeros would look healthy.
			continue
		}
		r.add("catga.group.lag", float64(s.Lag), labels...)
		r.add("catga.group.oldest", r.age(s.Oldest), labels...)
		r.add("catga.group.retention_used", s.RetentionUsed, labels...)
		r.add("catga.group.lost_events", float64(s.Lost), labels...)
	}
}

func (r reading) addStorage(c capacity.Report, o overview.Snapshot) {
	r.add("catga.storage.full", oneIf(!o.StorageFullSince.IsZero()))
	for _, s := range c.Replication.Servers {
		r.add("catga.server.state", 1, "server", s.Name, "state", string(s.State))
	}
	for _, s := range c.Replication.Streams {
		r.add("catga.stream.replicas", float64(s.Wanted), "stream", s.Name)
		r.add("catga.stream.current_replicas", float64(s.Current), "stream", s.Name)
	}
	for _, s := range c.Unavailable {
		r.add("catga.stream.unavailable", 1, "stream", s.Name)
	}
	for _, s := range c.Streams {
		r.add("catga.stream.size", float64(s.Bytes), "stream", s.Name)
		r.add("catga.stream.limit", float64(s.Usable), "stream", s.Name)
	}
	if d := c.JobRetention.Effective; d > 0 {
		r.add("catga.jobs.retention", d.Seconds())
	}
	if b := c.Backups; b != nil && b.Every > 0 {
		r.add("catga.backup.overdue", oneIf(b.IsOverdue(c.Time)))
		if !b.Began.IsZero() {
			r.add("catga.backup.age", c.Time.Sub(b.Began).Seconds())
		}
	}
}

func (r reading) addDirectories(directories map[string]core.Directory) {
	for _, name := range slices.Sorted(maps.Keys(directories)) {
		r.add("catga.presence.entries", float64(directories[name].CountEntries()), "directory", name)
	}
}
