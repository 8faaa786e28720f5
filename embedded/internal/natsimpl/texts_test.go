package natsimpl

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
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

func TestPlacementReasonsOfTheServerAreRecognized(t *testing.T) {
	c := natstest.StartCluster(t, 3, natstest.ConfigText("server_tags: [any]"))
	js, err := jetstream.New(natstest.Dial(t, c.Servers[0].URL()))
	if err != nil {
		t.Fatal(err)
	}
	attempts := 0
	awaitResult := func(what string, cfg jetstream.StreamConfig, matches func(error) bool) {
		natstest.Eventually(t, what, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			attempts++
			cfg.Name = "S" + strconv.Itoa(attempts)
			_, err := js.CreateStream(ctx, cfg)
			return matches(err)
		})
	}
	const codeNoPeers = 10005
	awaitResult("there are too few servers", jetstream.StreamConfig{Replicas: 5}, func(err error) bool {
		return natsio.Code(err) == codeNoPeers && !HasPlacementReason(err) && !IsPeerOffline(err)
	})

	// A server that has stopped is a reason only if the stream would lack a quorum without it.
	last := c.Servers[2]
	onLast := jetstream.StreamConfig{Placement: &jetstream.Placement{Tags: []string{"last"}}}
	last.Stop(t)
	last.Configure(t, "server_tags: [last]")
	last.Restart(t)
	awaitResult("the tag is known", onLast, func(err error) bool { return err == nil })
	last.Stop(t)
	awaitResult("the server is offline", onLast, func(err error) bool {
		return natsio.Code(err) == codeNoPeers && HasPlacementReason(err) && IsPeerOffline(err)
	})
}
