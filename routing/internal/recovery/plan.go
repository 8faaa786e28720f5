package recovery

import (
	"slices"

	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// This file has no clock and does no I/O.

// kindsToRelease returns the kinds whose in-flight work-queue messages the node self must release after the view
// changed from before to now. before is nil for the node's first view.
func kindsToRelease(before, now *members.View, self string) (kinds []string) {
	// A node that has just started releases only the kinds that no other node handles, because only its own previous
	// incarnation can have held those messages.
	if before == nil {
		if m, ok := now.Member(self); ok {
			kinds = slices.Clone(m.Kinds)
		}
		others := func(m *members.Member) bool { return m.ID != self }
		return slices.DeleteFunc(kinds, func(kind string) bool { return pickReleaser(now, kind, others) != "" })
	}
	for _, m := range before.Members {
		// If a new incarnation has already registered, it is unknown how m exited, so m counts as lost.
		if !m.State.Ended() && now.State(m.ID, m.Token) == members.Lost {
			kinds = append(kinds, m.Kinds...)
		}
	}
	slices.Sort(kinds)
	// Only nodes that were in the previous view are eligible: a new node may never have seen the lost one.
	witnesses := func(m *members.Member) bool { return before.State(m.ID, m.Token) != members.Lost }
	return slices.DeleteFunc(slices.Compact(kinds), func(kind string) bool {
		return pickReleaser(now, kind, witnesses) != self
	})
}

// anyMemberEnded reports whether a member has left, or been declared dead or retired, between the two views.
func anyMemberEnded(before, now *members.View) bool {
	return before != nil && slices.ContainsFunc(before.Members, func(m *members.Member) bool {
		if next, ok := now.Member(m.ID); ok && next.Retired && !m.Retired {
			return true
		}
		return !m.State.Ended() && now.State(m.ID, m.Token).Ended()
	})
}

// liveIncarnations returns the tokens of the members that may still run handlers.
func liveIncarnations(v *members.View) map[string]bool {
	live := map[string]bool{}
	for _, m := range v.Members {
		live[m.Token] = !m.State.Ended()
	}
	return live
}

// task is a cleanup job. The responsible node keeps it running for as long as planTasks returns it.
type task struct {
	node   string     // the node whose mailbox is drained
	policy queue.Mail // what to do with the messages in that mailbox
	kind   string     // if node is empty, the kind whose work queue is expired
	// expired is set if the view has no node for the messages, so that they become dead letters.
	expired bool
}

// planTasks returns the tasks that the stored messages call for under the view v.
func planTasks(v *members.View, stored msgstore.Contents) map[task]bool {
	out := map[task]bool{}
	for node, chosen := range stored.Mailboxes {
		switch m, ok := v.Member(node); {
		case !ok:
			out[task{node: node, policy: queue.Dead, expired: true}] = true
		case m.State.Ended() && (chosen || m.Mail == string(queue.Move) || m.Mail == string(queue.Dead)):
			out[task{node: node, policy: queue.Mail(m.Mail)}] = true
		}
	}
	for kind := range stored.Work {
		if !v.KnowsKind(kind) {
			out[task{kind: kind, expired: true}] = true
		}
	}
	return out
}

// pickReleaser returns the ID of the eligible node that releases a kind, or "" if there is none.
func pickReleaser(v *members.View, kind string, eligible func(*members.Member) bool) string {
	return members.Owner(kind, func(yield func(*members.Member) bool) {
		for m := range v.Workers(kind) {
			if eligible(m) && !yield(m) {
				return
			}
		}
	})
}
