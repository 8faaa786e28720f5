package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/vitals"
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

// assignRoles marks the symptoms, and the findings that share an entry with one as its causes.
func assignRoles(all []Finding) {
	hasSymptom := map[string]bool{}
	for _, f := range all {
		if lookUpType(f.Code).isSymptom {
			hasSymptom[cmp.Or(f.EffectOf, f.Title)] = true
		}
	}
	for n, f := range all {
		switch {
		case lookUpType(f.Code).isSymptom:
			all[n].Role = roleSymptom
		case hasSymptom[cmp.Or(f.EffectOf, f.Title)]:
			all[n].Role = roleCause
		default:
			all[n].Role = roleRisk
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

// isOnlyOnNode reports whether a failure occurs only on a node that differs from its peers, or in a kind in which it does.
func isOnlyOnNode(s *State, node, effect Finding) bool {
	return effect.Node == node.Node || differsInKind(s, node, effect)
}

func differsInKind(s *State, node, effect Finding) bool {
	return slices.ContainsFunc(s.symptoms.Differences, func(d vitals.Difference) bool {
		return d.Node == node.Node && d.Of == effect.Kind && d.Of != ""
	})
}

// isRefusedForSpace goes by the text of the callers' last error, because a report has nothing else of it.
func isRefusedForSpace(s *State, _, callers Finding) bool {
	return slices.ContainsFunc(s.symptoms.FailingCallers, func(c vitals.FailingCallers) bool {
		return c.Of == callers.Kind && strings.Contains(c.LastError, cluster.ErrFull.Error())
	})
}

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

func isBlockedByRoute(_ *State, _, backlog Finding) bool { return backlog.Cause == "unreachable" }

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
