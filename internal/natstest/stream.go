package natstest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// CreateStream creates a stream with plain nats.go. It retries for 30 s, because a new cluster can refuse its first
// replicated stream or not answer.
func CreateStream(t testing.TB, js jetstream.JetStream, config jetstream.StreamConfig) jetstream.Stream {
	t.Helper()
	noPeers := &jetstream.APIError{ErrorCode: 10005}
	deadline := time.Now().Add(30 * time.Second)

	for {
		attempt, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		stream, err := js.CreateStream(attempt, config)
		cancel()
		if err == nil {
			return stream
		}

		isTransient := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, noPeers)
		if !isTransient || time.Now().After(deadline) {
			t.Fatalf("natstest: create stream %s: %v", config.Name, err)
		}
		time.Sleep(100 * time.Millisecond) // This paces the retries.
	}
}
