package natsimpl

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestHalfDeletedStreamIsIgnored(t *testing.T) {
	h := &server.HealthStatus{Errors: []server.HealthzError{
		{Type: server.HealthzErrorStream, Stream: ".S", Error: "deleted"},
	}}
	if got := ParseHealth(h).Problems; got != "" {
		t.Error(got)
	}
	h.Errors = append(h.Errors, server.HealthzError{Type: server.HealthzErrorStream, Stream: "S", Error: "lost"})
	if got := ParseHealth(h).Problems; got != "lost" {
		t.Error(got)
	}
}
