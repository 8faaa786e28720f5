package natsio

import (
	"time"

	"github.com/nats-io/nats.go"
)

// SharedFate is implemented by a server that runs in the process of its clients.
type SharedFate interface {
	// RecoveredAt returns when the server has started, if it is standalone and did not stop cleanly before that.
	RecoveredAt() time.Time
}

// RecoveredAt returns when the server of nc has recovered from a crash of this program, or the zero time.
func RecoveredAt(nc *nats.Conn) time.Time {
	if srv, ok := nc.Opts.InProcessServer.(SharedFate); ok {
		return srv.RecoveredAt()
	}
	return time.Time{}
}
