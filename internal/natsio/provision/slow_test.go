package provision

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

func TestEnsureWaitsWhileStreamsAppear(t *testing.T) {
	for delay, want := range map[time.Duration]error{4 * time.Second: nil, time.Minute: context.DeadlineExceeded} {
		t.Run(delay.String(), func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				server, err := testbed.Start(t.Context(), testbed.Config{})
				if err != nil {
					t.Fatal(err)
				}
				defer server.Close()
				nc := natstest.Dial(t, "", nats.InProcessServer(server.NewLink("node")))
				defer nc.Close()

				streams := some("X")
				for _, stream := range streams {
					isCreation := func(p testbed.Publish) bool { return strings.HasSuffix(p.Subject, ".CREATE."+stream.Name) }
					server.SetTrap(testbed.Trap{Match: isCreation, Effect: testbed.Stall, Duration: delay})
				}

				began := time.Now()
				err = Ensure(t.Context(), nc, Options{}, streams...)
				if took := time.Since(began); !errors.Is(err, want) || took < defaultEnsureTimeout {
					t.Errorf("Ensure() = %v after %v, want %v after at least %v", err, took, want, defaultEnsureTimeout)
				}
				time.Sleep(delay) // The stall must end before the server stops.
			})
		})
	}
}
