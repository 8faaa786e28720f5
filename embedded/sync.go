package embedded

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// handoverTimeout allows for a full election if the leader of the metadata fails to hand over.
const handoverTimeout = 20 * time.Second

// serveSyncs answers the requests that follow a restore into the running server, until ctx is done.
func (i *instance) serveSyncs(ctx context.Context) {
	sys, err := i.connectSystem(ctx)
	if err != nil {
		return // The server is stopping.
	}
	defer sys.Close()
	if i.subscribeToSyncs(ctx, sys, func() {}) == nil {
		<-ctx.Done()
	}
}

func (i *instance) subscribeToSyncs(ctx context.Context, sys *nats.Conn, onRequest func()) error {
	_, err := sys.Subscribe(wire.SyncServer(i.srv.Name()), func(request *nats.Msg) {
		onRequest()
		err := durable.SyncTree(filepath.Join(i.dir.path, storeDir))
		if err == nil && string(request.Data) == wire.CompactRequest {
			err = i.replaceMetadataLeader(ctx, sys)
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
func (i *instance) replaceMetadataLeader(ctx context.Context, sys *nats.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	var former string
	var askedAt time.Time
	for natsio.Sleep(ctx, 10*readyTick) {
		info, err := i.srv.Jsz(nil)
		if err != nil || info.Meta == nil || info.Meta.Leader == "" {
			continue
		}
		if former != "" && info.Meta.Leader != former {
			return nil
		}
		if time.Since(askedAt) > natsio.RequestTimeout {
			former, askedAt = info.Meta.Leader, time.Now()
			_ = sys.PublishRequest(server.JSApiLeaderStepDown, sys.NewInbox(), nil) // The next leader is the response.
		}
	}
	return errors.New("the cluster has not elected another leader")
}
