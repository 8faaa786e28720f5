package keys

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
)

// These limits keep a node's report well below the maximum size of a NATS message.
const (
	maxReportedKeys = 200
	maxReportedText = 512 // bytes of a key, an ID or an error
)

// failure describes the failed attempts of the first message of a key.
type failure struct {
	since   time.Time
	id, err string
}

// recordFailure remembers a failed attempt of m for the overview.
func (m *message) recordFailure(result runResult, now time.Time) {
	if m.failure == nil {
		m.failure = &failure{since: now}
	}
	m.failure.id, m.failure.err = result.ID, result.Error
}

// truncateText cuts s to maxReportedText bytes of valid UTF-8.
func truncateText(s string) string {
	return strings.ToValidUTF8(s[:min(len(s), maxReportedText)], "\uFFFD")
}

// NotableKeys returns the longest and the failing keys of the partitions that this node dispatches.
func (k *Keys) NotableKeys(ctx context.Context) (all []overview.Key) {
	k.visitDispatchers(ctx, func(d *dispatcher) {
		for _, m := range d.queues.keys {
			if len(m.rest) == 0 && m.failures == 0 {
				continue
			}
			key := overview.Key{
				Kind: m.kind, Key: m.key, Waiting: overview.Waiting{Messages: len(m.rest) + 1, Oldest: m.stored.UTC()},
			}
			if m.failures > 0 {
				f := d.describeFailure(m)
				key.Attempts, key.MessageID, key.LastError = f.Attempts, f.ID, f.LastError
				key.FailingSince, key.RetryAt = f.Since, m.retryAt.UTC()
			}
			if all = append(all, key); len(all)%1024 == 0 { // Selecting early bounds the memory and the cost of sorting.
				all = overview.SelectKeys(all)
			}
		}
	})
	all = overview.SelectKeys(all)
	slices.SortStableFunc(all, func(a, b overview.Key) int {
		return cmp.Or(min(b.Attempts, 1)-min(a.Attempts, 1), b.Waiting.Messages-a.Waiting.Messages)
	})
	all = all[:min(len(all), maxReportedKeys)]
	for i := range all {
		all[i].Key = truncateText(all[i].Key)
	}
	return all
}

// Flows returns the state of the lanes that this node dispatches.
func (k *Keys) Flows(ctx context.Context) (all []overview.Flow) {
	for _, lanes := range k.laneSets {
		lanes.visitDispatchers(ctx, func(d *dispatcher) {
			limit := d.laneLimit()
			f := d.lanes.describe()
			f.Dispatcher, f.Rate, f.Per, f.ClusterLimit = d.Node, limit.Rate, limit.Per, limit.Concurrency
			for _, m := range d.View().Handlers(d.kind) {
				if m.Lanes[d.kind] == 0 {
					f.Unlimited = append(f.Unlimited, m.ID)
				}
			}
			all = append(all, f)
		})
	}
	return all
}

// describe returns the backlog of the lanes, the largest of them, and the limit that holds them back.
func (q *laneQueues) describe() overview.Flow {
	f := overview.Flow{Kind: q.kind, Held: q.held, Running: q.queues.forKind(q.kind).running}
	largestFirst := func(a, b overview.Lane) int {
		return cmp.Or(b.Waiting.Messages-a.Waiting.Messages, b.Running-a.Running, cmp.Compare(a.Lane, b.Lane))
	}
	for _, m := range q.queues.keys {
		if m.isAssigned() && m.stored.After(f.NewestAssigned) {
			f.NewestAssigned = m.stored.UTC()
		}
	}
	var largestHeld overview.Lane
	for _, l := range q.lanes {
		if l.open+len(l.waiting) == 0 {
			continue
		}
		is := overview.Lane{Lane: l.name, Running: l.running, Limit: l.limit, Full: q.full[l], Held: l.held}
		if len(l.waiting) > 0 {
			is.Waiting = overview.Waiting{Messages: len(l.waiting), Oldest: time.Unix(0, l.waiting[0].stored).UTC()}
		}
		for _, m := range l.again {
			is.Waiting = is.Waiting.Plus(overview.Waiting{Messages: 1, Oldest: m.stored.UTC()})
		}
		if l.heap == &q.ready {
			is.Held = l.held.Next(q.held.By, q.held.Since)
		}
		if is.Held.By != "" && (largestHeld.Held.By == "" || largestFirst(is, largestHeld) < 0) {
			largestHeld = is
		}
		f.Lanes, f.Waiting = f.Lanes+1, f.Waiting.Plus(is.Waiting)
		if at, _ := slices.BinarySearchFunc(f.Largest, is, largestFirst); at < overview.Listed {
			f.Largest = slices.Insert(f.Largest[:min(len(f.Largest), overview.Listed-1)], at, is)
		}
	}
	if f.Held.By == "" {
		f.Held = largestHeld.Held
	} else if largestHeld.Held.By != "" && largestHeld.Held.Since.Before(f.Held.Since) {
		f.Held.Since = largestHeld.Held.Since
	}
	return f
}
