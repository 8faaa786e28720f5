package verdict

import (
	"slices"
	"strings"
)

// ListCritical returns the rules against loss, disorder, overlap and outages. No known failure may break them.
func ListCritical() []string {
	loss := []string{
		"backup-loses", "cart-loses-value", "child-missing", "follower-differs", "job-lost", "lost-broadcast",
		"lost-event", "lost-message", "outbox-start-lost", "post-lost", "push-lost", "read-misses-post",
		"reconciler-hides-loss", "replacement-lost", "replicas-disagree", "restore-rolls-back", "rewind-misses",
		"series-start-lost", "shared-commit-misreports", "signal-vanishes", "survivor-outvoted", "undo-loses-message",
		"undo-missed", "update-lost",
	}
	disorder := []string{
		"any-overtakes", "backup-reorders", "fence-decreases", "order", "rewind-order", "shared-commit-reorders",
		"successor-overtakes-undo", "term-fence-decreases", "undo-order", "undo-overtakes-child", "waiter-overtakes",
	}
	overlap := []string{
		"cart-overlaps", "handover-too-early", "id-shared", "key-overlaps", "replacement-overlaps",
		"runs-twice-at-once", "series-overlaps", "terms-overlap", "ticks-overlap",
	}
	outage := []string{
		"full-server-stalls", "hung-disk-stops-tasks", "job-stuck", "pool-starves", "stalls-after-backoff", "stalls-after-crash",
		"stalls-after-send", "stalls-after-wait", "task-stays-stopped",
	}
	return slices.Concat(loss, disorder, overlap, outage)
}

// IsCritical reports whether v breaks a rule of [ListCritical].
func (v Violation) IsCritical() bool {
	return slices.ContainsFunc(ListCritical(), func(rule string) bool { return strings.HasPrefix(v.Rule, rule) })
}
