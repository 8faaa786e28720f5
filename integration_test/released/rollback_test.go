//go:build long

package released_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// prepareRollback takes the operator's step before nodes of the previous release join a cluster that current ones have
// created: `nats stream edit --discard=old` for the stream of events. It changes nothing in any other cluster.
func prepareRollback(t *testing.T, url string) {
	t.Helper()
	nc := natstest.Dial(t, url)
	defer nc.Close()
	js := must(t, func() (jetstream.JetStream, error) { return jetstream.New(nc) })

	stream, err := js.Stream(bounded(t), wire.Cluster("shop").Stream(wire.Events))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}

	if config := stream.CachedInfo().Config; config.Discard != jetstream.DiscardOld {
		config.Discard = jetstream.DiscardOld
		if _, err := js.UpdateStream(bounded(t), config); err != nil {
			t.Fatal(err)
		}
	}
}
