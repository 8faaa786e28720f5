package peering

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// handoverTimeout allows for a full election if the leader of the metadata fails to hand over.
	handoverTimeout      = 20 * time.Second
	handoverPollInterval = 50 * time.Millisecond
)

// ServeSyncs answers the requests that follow a restore into the running server, until ctx is done.
func ServeSyncs(ctx context.Context, i *instance.Instance) {
	sys, err := i.ConnectSystem(ctx)
	if err != nil {
		return // The server is stopping.
	}
	defer sys.Close()
	if SubscribeToSyncs(ctx, i, sys, func() {}) == nil {
		<-ctx.Done()
	}
}

// SubscribeToSyncs syncs the store to disk whenever another server or a client asks for that.
func SubscribeToSyncs(ctx context.Context, i *instance.Instance, sys *nats.Conn, onRequest func()) error {
	_, err := sys.Subscribe(wire.SyncServer(i.NATS.Name()), func(request *nats.Msg) {
		onRequest()
		err := durable.SyncTree(i.Dir.Store())
		if err == nil && string(request.Data) == wire.CompactRequest {
			err = replaceMetadataLeader(ctx, i, sys)
		}
		var response []byte
		if err != nil {
			response = []byte(err.Error())
		}
		_ = request.Respond(response) // The other side asks again.
	})
	return err
}

// replaceMetadataLeader makes the cluster compact its metadata log, which every new leader does. The method
// JetStreamSnapshotMeta of nats-server is no alternative: its snapshot omits the changes that are applied meanwhile.
func replaceMetadataLeader(ctx context.Context, i *instance.Instance, sys *nats.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	var former string
	var askedAt time.Time
	for natsio.Sleep(ctx, handoverPollInterval) {
		leader := i.Metadata().Leader
		if leader == "" {
			continue
		}
		if former != "" && leader != former {
			return nil
		}
		if time.Since(askedAt) > natsio.RequestTimeout {
			former, askedAt = leader, time.Now()
			_ = sys.PublishRequest(server.JSApiLeaderStepDown, sys.NewInbox(), nil) // The next leader is the response.
		}
	}
	return errors.New("the cluster has not elected another leader")
}
