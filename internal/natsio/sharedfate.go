package natsio

import (
	"time"

	"github.com/nats-io/nats.go"
)

// SharedFate is implemented by a server that runs in the process of its clients.
type SharedFate interface {
	// RecoveredAt returns when the server has started, if it is standalone and did not stop cleanly before that.
	RecoveredAt() time.Time
	// WriteFailure returns the name of the server, and why it has stopped writing or "".
	WriteFailure() (server, failure string)
}

// RecoveredAt returns when the server of nc has recovered from a crash of this program, or the zero time.
func RecoveredAt(nc *nats.Conn) time.Time {
	if srv, ok := nc.Opts.InProcessServer.(SharedFate); ok {
		return srv.RecoveredAt()
	}
	return time.Time{}
}

// ListFailingServers returns why the server of nc has stopped writing, under its name. It returns nil unless that server is
// in this process and has failed.
func ListFailingServers(nc *nats.Conn) map[string]string {
	srv, ok := nc.Opts.InProcessServer.(SharedFate)
	if !ok {
		return nil
	}
	server, failure := srv.WriteFailure()
	if failure == "" {
		return nil
	}
	return map[string]string{server: failure}
}
