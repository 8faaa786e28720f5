package serverlog

import (
	"errors"
	"io/fs"
	"log/slog"
	"strings"
)

// NoticeLevel hides the dozens of notices that nats-server has for each start. They can be enabled without its debug messages.
const NoticeLevel = slog.LevelInfo - 1

// routineTexts occur in the warnings and errors that nats-server logs during every healthy start or stop. If a start does not
// finish, Start itself says why.
var routineTexts = []string{
	"Waiting for routing to be established",
	"JetStream has not established contact with a meta leader",
	"JetStream is not current with the meta leader",
	"Falling behind in health check",
	"Health check OK",
	"is not current: ", // A health check has found a replica that is catching up.
	"Metalayer blocking snapshot",
	"resetting first sequence", // An empty replica begins to catch up.
	"Did not receive all ",     // A list of streams or consumers lacks those that a restarting server has led.
	"system account not setup", // A Raft group starts during the shutdown.
	"(Max Bytes: ",             // A server lacks the storage for a new stream. Nodes measure it with such requests.

	// After a crash, every stream and Raft log rebuilds its caches. Start logs one line about that.
	"Stream state outdated",
	"Stream state detected prior state",
	"Recovering stream state from index errored: prior state file",
	"state is outdated; attempting to recover",
}

// routeMarker separates the address of a route's connection from its number, and is followed by the message.
const routeMarker = " - rid:"

// findRouteError returns an error about a route, without the parts that differ for each connection.
func findRouteError(text string) (cause string, ok bool) {
	if _, rest, ok := strings.Cut(text, routeMarker); ok {
		_, cause, _ = strings.Cut(rest, " - ")
		cause, _, _ = strings.Cut(cause, " tcp ") // The addresses of the connection follow.
		return cause, true
	}
	return text, strings.Contains(text, routeAttemptText)
}

// isRefusedRoute reports whether an error only says that the route gate, of this server or another one, has refused a route.
// The gate reports why.
func isRefusedRoute(text string) bool {
	cause, ok := findRouteError(text)
	return ok && (strings.HasPrefix(cause, "authentication error") || strings.Contains(cause, "Authorization Violation"))
}

// isHandover reports whether a warning of a lost quorum comes from a mere change of leaders. Followers hear only from their
// leader, so in a group of five they report a lost quorum whenever it steps down.
func (l *Log) isHandover(format string) bool {
	const peersOfFive = 3 // One server may be restarting.
	return strings.Contains(format, "has NO quorum") && (l.IsStopping.Load() || l.countPeers() >= peersOfFive)
}

// isFinishedBatch reports whether the recovery takes a complete atomic batch for an interrupted one, because its last message
// has expired or was removed since. An interrupted batch would still be staged, unless a power cut has lost unsynced files.
func (l *Log) isFinishedBatch(format string, args []any) bool {
	if !l.SyncsAlways || !strings.Contains(format, "Failed restoring partial batch write") || len(args) == 0 {
		return false
	}

	cause, _ := args[len(args)-1].(error)
	return errors.Is(cause, fs.ErrNotExist)
}

// chooseLevel returns the level for a warning or an error of nats-server.
func chooseLevel(text string, given slog.Level) slog.Level {
	for _, routine := range routineTexts {
		if strings.Contains(text, routine) {
			return NoticeLevel
		}
	}
	isFinalSnapshot := strings.HasPrefix(text, "Failed to install snapshot") && strings.HasSuffix(text, "store is closed")
	isClosedByPeer := strings.Contains(text, "Error flushing") &&
		(strings.HasSuffix(text, "broken pipe") || strings.HasSuffix(text, "connection reset by peer"))
	switch {
	case isFinalSnapshot, isClosedByPeer, isRefusedRoute(text):
		return NoticeLevel
	case strings.Contains(text, routeAttemptText+" (attempt 1)"): // A peer that stays away is reported again, as an error.
		return slog.LevelInfo
	}
	return given
}
