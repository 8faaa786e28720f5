package dashboard

import (
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
)

// This file links each finding to its cause, so that one incident is one entry. It has no clock and does no I/O.

// sameMachineWindow is how far apart the failures of a node and of its embedded server can be dated. The election of new
// leaders lies in between.
const sameMachineWindow = 12 * time.Second

// linkEffects sets the EffectOf of each finding to the title of its root cause. The table of types has no cycle.
func linkEffects(s *State, all []Finding) {
	for n, f := range all {
		for cause, ok := findCause(s, all, f); ok; cause, ok = findCause(s, all, cause) {
			all[n].EffectOf = cause.Title
		}
	}
}

func findCause(s *State, all []Finding, effect Finding) (Finding, bool) {
	for _, e := range lookUpType(effect.Code).causes {
		for _, cause := range all {
			if slices.Contains(e.codes, cause.Code) && e.areRelated(s, cause, effect) {
				return cause, true
			}
		}
	}
	return Finding{}, false
}

func always(*State, Finding, Finding) bool { return true }

func isSameKind(_ *State, cause, effect Finding) bool { return cause.Kind == effect.Kind }

func isSameNode(_ *State, cause, effect Finding) bool { return cause.Node == effect.Node }

func isUnreachable(s *State, _, node Finding) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.evidence.all().Unreachable)), func(ids []string) bool {
		return slices.Contains(ids, node.Node)
	})
}

// isSameMachine goes by names and times, because the record of a member does not say which server it embeds.
func isSameMachine(_ *State, server, node Finding) bool {
	return server.Server == node.Node || server.Since.Sub(node.Since).Abs() <= sameMachineWindow
}

// hasHandledKind reports whether the node of a finding, or else any dead one, is a handler of the affected kind.
func hasHandledKind(s *State, cause, effect Finding) bool {
	return slices.ContainsFunc(s.evidence.allMembers(), func(m cluster.Member) bool {
		isSubject := m.ID == cause.Node
		if cause.Node == "" {
			isSubject = isDead(s.Nodes[m.ID])
		}
		return isSubject && m.Handles(effect.Kind)
	})
}

func isBlockedByStream(_ *State, _, backlog Finding) bool { return backlog.Cause == "stream-full" }

func isBlockedByJob(_ *State, job, backlog Finding) bool {
	return job.Kind == backlog.Kind && backlog.Cause == "failing-key"
}

func hasAllNewDeadLetters(s *State, cause, _ Finding) bool {
	for name, k := range s.Kinds {
		if k.DeadNew > 0 && name != cause.Kind {
			return false
		}
	}
	return true
}
