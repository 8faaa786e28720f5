package embedded

import (
	"log/slog"
	"strings"
)

// routineTexts occur in the warnings and errors that nats-server logs during every healthy start or stop. If a start does not
// finish, Start itself says why.
var routineTexts = []string{
	"Waiting for routing to be established",
	"JetStream has not established contact with a meta leader",
	"JetStream is not current with the meta leader",
	"Falling behind in health check",
	"Health check OK",
	"Metalayer blocking snapshot",
}

// chooseLevel returns the level for a warning or an error of nats-server.
func chooseLevel(text string, given slog.Level) slog.Level {
	for _, routine := range routineTexts {
		if strings.Contains(text, routine) {
			return slog.LevelDebug
		}
	}
	isFinalSnapshot := strings.HasPrefix(text, "Failed to install snapshot") && strings.HasSuffix(text, "store is closed")
	isClosedByPeer := strings.Contains(text, "Error flushing") &&
		(strings.HasSuffix(text, "broken pipe") || strings.HasSuffix(text, "connection reset by peer"))
	switch {
	case isFinalSnapshot, isClosedByPeer:
		return slog.LevelDebug
	case strings.Contains(text, routeAttemptText+" (attempt 1)"): // A peer that stays away is reported again, as an error.
		return slog.LevelInfo
	}
	return given
}
