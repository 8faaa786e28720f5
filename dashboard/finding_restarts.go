package dashboard

import (
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/wire"
)

// This file withholds the findings that a graceful restart causes, for as long as a restart may take. It has no clock and does
// no I/O.

const (
	restartGrace = time.Minute
	// formingTime is how long after its creation the nodes that join a cluster are its first ones.
	formingTime = 10 * time.Second
)

// restart is a member that is leaving, or that has left or joined within restartGrace.
type restart struct {
	cluster.Member
	at  time.Time
	age time.Duration
}

func hasLeft(m cluster.Member) bool {
	return m.State == cluster.Offline && m.Reason == cluster.ReasonLeft && !m.Retired
}

func listRestarts(s *State) (all []restart) {
	formed := s.evidence.stream(wire.Members).Created.Add(formingTime)
	for _, m := range s.evidence.allMembers() {
		r := restart{Member: m}
		switch {
		case m.State == cluster.Leaving:
			r.at = s.Time
		case hasLeft(m):
			r.at = m.LastSeen
		case m.State == cluster.Online && m.Previous == nil && m.Started.After(formed):
			r.at = m.Started
		}

		r.age = s.Time.Sub(r.at)
		if r.age < restartGrace {
			all = append(all, r)
		}
	}
	return all
}

// dropRestartEffects keeps everything if no node is up, because that is an outage.
func dropRestartEffects(s *State, all []Finding) []Finding {
	restarts := listRestarts(s)
	if s.Totals.Online == 0 {
		return all
	}
	isExcused := func(f Finding) bool {
		isOf := lookUpType(f.Code).isOfRestart
		return isOf != nil && s.Time.Sub(f.Since) < restartGrace && slices.ContainsFunc(restarts, func(r restart) bool { return isOf(r, f) })
	}
	hasOtherCause := slices.ContainsFunc(all, func(f Finding) bool { return f.Server != "" && !isExcused(f) })
	return slices.DeleteFunc(all, func(f Finding) bool { return isExcused(f) && (f.Code != codeStreamDegraded || !hasOtherCause) })
}

func anyRestart(restart, Finding) bool { return true }

func isOwnRestart(r restart, f Finding) bool { return r.ID == f.Node }

// isHandlerGone includes subscribers, because a delayed event that is due waits under its own kind until a node forwards it.
func isHandlerGone(r restart, f Finding) bool {
	subscribes := func(kind string) bool {
		_, _, ok := wire.ParseSubscriptionKind(kind)
		return ok
	}
	return r.State != cluster.Online && (r.Handles(f.Kind) || slices.ContainsFunc(r.Kinds, subscribes))
}

// mayIncludeServer reports whether a server can have restarted with the node. A server with the node's name always can,
// because containers on one machine have different addresses.
func (r restart) mayIncludeServer(name string) bool {
	return !r.IsRemote || r.ID == name
}

// isServerStopping goes by names and times, like isSameMachine.
func isServerStopping(r restart, f Finding) bool {
	isRelated := r.ID == f.Server || r.at.Sub(f.Since).Abs() <= sameMachineWindow
	return r.State != cluster.Online && isRelated && r.mayIncludeServer(f.Server)
}

// isServerCatchingUp ignores a node that is merely leaving, because its server still has all replicas.
func isServerCatchingUp(r restart, _ Finding) bool { return r.State != cluster.Leaving }

// isServerStarting is isServerCatchingUp for a silent server. A server that restarts falls silent after its node has left, and
// before its next node joins. Only a name ties a node to a server, so any other node gives the server just the time to be heard.
func isServerStarting(r restart, f Finding) bool {
	if !r.mayIncludeServer(f.Server) {
		return false
	}

	wasSilentBefore := r.at.Sub(f.Since) > replicas.HeardWithin
	switch r.State {
	case cluster.Online:
		return wasSilentBefore && (r.ID == f.Server || r.age <= replicas.SilentAfter)
	case cluster.Offline:
		return !wasSilentBefore || r.ID == f.Server
	}
	return false
}
