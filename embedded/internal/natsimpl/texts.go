package natsimpl

import (
	"cmp"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// MetaGroup is the name of the Raft group that lists the streams and consumers of a cluster.
const MetaGroup = "_meta_"

// Health is what a health check of nats-server says.
type Health struct {
	Problems   string // all of them, or "" if the server is healthy
	WriteError string // the problem of a stream or a Raft log that accepts no writes until the server restarts
	// LacksStorage says that the server has stopped a stream because it cannot reserve its size. It does not try again
	// until it restarts.
	LacksStorage bool
	// HasStalled says that a replica does not apply its Raft log: it has not begun yet, or has failed to replay it.
	HasStalled bool
}

// ParseHealth interprets the result of a health check with details.
func ParseHealth(status *server.HealthStatus) (h Health) {
	var problems []string
	for _, e := range status.Errors {
		// nats-server prefixes the directory of a deleted stream with a dot until it has removed it.
		if e.Type == server.HealthzErrorStream && strings.HasPrefix(e.Stream, ".") {
			continue
		}
		problems = append(problems, e.Error)
		if strings.Contains(e.Error, "write error") {
			h.WriteError = cmp.Or(h.WriteError, e.Error)
		}
	}
	h.Problems = strings.Join(problems, "; ")
	h.LacksStorage = strings.Contains(h.Problems, "stream assignment error: insufficient storage")
	h.HasStalled = h.WriteError != "" || strings.Contains(h.Problems, "monitor goroutine not running")
	return h
}

// IsRecovering reports whether a health check without details says that the server has not recovered the metadata yet.
func IsRecovering(status *server.HealthStatus) bool {
	return strings.Contains(status.Error, "still recovering")
}

// IsStoreDirError reports whether a fatal error concerns the store directory.
func IsStoreDirError(err error) bool { return strings.Contains(err.Error(), "storage directory") }

// IsMonitorPortError reports whether a fatal error concerns the listener for monitoring.
func IsMonitorPortError(err error) bool { return strings.Contains(err.Error(), "monitor port") }

// HasPlacementReason reports whether a refusal to place a stream says what rules out the servers. Otherwise there are
// too few of them.
func HasPlacementReason(err error) bool { return strings.Contains(err.Error(), "placement,") }

// IsPeerOffline reports whether a stream cannot be placed because a server counts as offline.
func IsPeerOffline(err error) bool { return strings.Contains(err.Error(), "peer offline") }

// IsPeerUnreported reports whether a stream cannot be placed because a server has not reported its state yet.
func IsPeerUnreported(err error) bool { return strings.Contains(err.Error(), "miscellaneous") }
