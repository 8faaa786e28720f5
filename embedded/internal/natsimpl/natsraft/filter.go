package natsraft

import "strings"

// nats-server has no hook for elections, but it passes a pointer to each vote request and response to its logger, on the
// goroutine that handles the message next. A version with other texts or fields leaves the messages unchanged, which
// ProveFilter detects.
const (
	raftPrefix     = "RAFT ["
	requestSuffix  = "] Received a voteRequest %+v"
	responseSuffix = "] Received a voteResponse %+v"
)

// FilterVote takes the arguments of server.Logger.Debugf, and voids a message that could elect an incomplete replica.
func (g *VoteGuard) FilterVote(format string, args []any) { g.voidVote(format, args) }

func (g *VoteGuard) voidVote(format string, args []any) (isVoided bool) {
	if !strings.HasPrefix(format, raftPrefix) || len(args) != 1 {
		return false
	}
	_, text, _ := strings.Cut(format, " - ") // The ID of the server precedes the group.
	g.mu.Lock()
	defer g.mu.Unlock()
	if group, ok := strings.CutSuffix(text, requestSuffix); ok {
		term := findField[uint64](args[0], "term")
		lastTerm := findField[uint64](args[0], "lastTerm")
		lastIndex := findField[uint64](args[0], "lastIndex")
		if term != nil && lastTerm != nil && lastIndex != nil && !g.supports(group, position{*lastTerm, *lastIndex}) {
			*term = 0 // No candidate counts a vote for this term.
			isVoided = true
		}
	}
	if group, ok := strings.CutSuffix(text, responseSuffix); ok {
		if granted := findField[bool](args[0], "granted"); granted != nil && !g.supports(group, endOf(g.own[group])) {
			isVoided = *granted
			*granted = false
		}
	}
	return isVoided
}
