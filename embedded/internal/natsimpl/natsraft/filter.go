package natsraft

import (
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// The public API cannot replace this filter. A snapshot of the metadata removes the role of the preferred leader only from
// servers that read the snapshot, and route permissions cannot tell one candidate from another. The only synchronous hook
// is the debug log, which gets a pointer to each vote. A timer in the leader cannot make up for a forgotten term, because
// a paused leader counts an answer before it looks at its clock.

// nats-server has no hook for elections, but it passes a pointer to each vote request and response to its logger, on the
// goroutine that handles the message next. A version with other texts or fields leaves the messages unchanged, which
// ProveFilter detects.
const (
	raftPrefix     = "RAFT ["
	requestSuffix  = "] Received a voteRequest %+v"
	responseSuffix = "] Received a voteResponse %+v"
	// A group logs its start before it handles any message.
	startSuffix = "] Started (cluster size %d, quorum %d)"
)

// Filter takes the arguments of the guarded server's Logger.Debugf. It voids the messages that could elect an incomplete
// replica, and those of a leader that may have been deposed.
func (g *VoteGuard) Filter(srv *server.Server, format string, args []any) {
	if group, ok := parseGroup(format, startSuffix); ok && g.IsRecovering(group) {
		filterEntries(srv, group, g)
	}
	g.voidVote(format, args)
}

// parseGroup returns the group of a debug message, if that has the given suffix.
func parseGroup(format, suffix string) (group string, ok bool) {
	if !strings.HasPrefix(format, raftPrefix) {
		return "", false
	}
	_, text, _ := strings.Cut(format, " - ") // The ID of the server precedes the group.
	return strings.CutSuffix(text, suffix)
}

func (g *VoteGuard) voidVote(format string, args []any) (isVoided bool) {
	if !strings.HasPrefix(format, raftPrefix) || len(args) != 1 {
		return false
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if group, ok := parseGroup(format, requestSuffix); ok {
		term := findField[uint64](args[0], "term")
		lastTerm := findField[uint64](args[0], "lastTerm")
		lastIndex := findField[uint64](args[0], "lastIndex")
		if term != nil && lastTerm != nil && lastIndex != nil && !g.supports(group, position{*lastTerm, *lastIndex}) {
			*term = 0 // No candidate counts a vote for this term.
			isVoided = true
		}
	}
	if group, ok := parseGroup(format, responseSuffix); ok {
		if granted := findField[bool](args[0], "granted"); granted != nil && !g.supports(group, endOf(g.own[group])) {
			isVoided = *granted
			*granted = false
		}
	}
	return isVoided
}
