package redis

import (
	"context"
	"slices"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/internal/risk"
)

// This file finds the entries of a stream that reading from the consumer group would never return.

const (
	auditInterval = 5 * time.Second
	// abandonedAfter is how long an entry must be pending at another consumer before Import claims it. That consumer may
	// still be running, for example during a migration, so this should exceed the time that it needs for an entry.
	abandonedAfter = 5 * time.Minute
)

// claimAbandoned makes one batch of other consumers' abandoned entries pending at this consumer, and reports whether it
// found any.
func (i *importer) claimAbandoned(ctx context.Context) (found bool, err error) {
	summary, err := i.db.XPending(ctx, i.stream, i.group).Result()
	if err != nil || summary.Count == summary.Consumers[i.node.Cluster()] {
		return false, err
	}
	if !i.warnedOfConsumers {
		i.warnedOfConsumers = true
		i.log.Warn("redis: entries are pending at other consumers of the group; they are imported once they are idle",
			"pending", summary.Consumers, "idle", abandonedAfter)
	}
	pending, err := i.db.XPendingExt(ctx, &goredis.XPendingExtArgs{
		Stream: i.stream, Group: i.group, Idle: abandonedAfter, Start: "-", End: "+", Count: importBatch,
	}).Result()
	if err != nil || len(pending) == 0 {
		return false, err
	}
	ids := make([]string, len(pending))
	for n, p := range pending {
		ids[n] = p.ID
	}
	claimed, err := i.db.XClaimJustID(ctx, &goredis.XClaimArgs{
		Stream: i.stream, Group: i.group, Consumer: i.node.Cluster(), MinIdle: abandonedAfter, Messages: ids,
	}).Result()
	if err != nil {
		return false, err
	}
	// XCLAIM drops deleted entries from the pending list without returning them.
	i.warnOfDeleted(slices.DeleteFunc(ids, func(id string) bool { return slices.Contains(claimed, id) }))
	return true, nil
}

// warnOfDeleted reports pending entries that have disappeared from the stream.
func (i *importer) warnOfDeleted(ids []string) {
	if len(ids) > 0 {
		i.log.Warn("redis: pending entries were trimmed or deleted before they were imported; raise the stream's MAXLEN",
			"entries", ids, risk.Attr())
	}
}

// warnOfUnread reports entries that were trimmed before the group read them. It relies on counters that Redis has had
// since version 7, and does nothing where they are unavailable.
func (i *importer) warnOfUnread(ctx context.Context) {
	stream, err := i.db.XInfoStream(ctx, i.stream).Result()
	if err != nil {
		return
	}
	groups, _ := i.db.XInfoGroups(ctx, i.stream).Result()
	for _, g := range groups {
		lost := stream.EntriesAdded - stream.Length - g.EntriesRead
		if g.Name != i.group || g.EntriesRead == 0 || lost <= 0 {
			continue
		}
		// After a loss, the read counter stays too low. An entry that was read and still exists rules out a new loss.
		read, err := i.db.XRangeN(ctx, i.stream, "-", g.LastDeliveredID, 1).Result()
		if err == nil && len(read) == 0 && lost != i.reportedLost {
			i.reportedLost = lost
			i.log.Warn("redis: unread entries were trimmed or deleted before they were imported; raise the stream's MAXLEN",
				"count", lost, "after", g.LastDeliveredID, risk.Attr())
		}
	}
}
