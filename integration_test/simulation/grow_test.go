package simulation

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/wire"
)

// grow turns the standalone server into a cluster. For the nodes and the rules, that is a restart of NATS.
func (w *world) grow(op program.Op) {
	if !w.Grows() {
		return
	}
	w.spawn(func() {
		defer w.setExclusive("server", false)
		defer w.beginServerFault(program.Restart, 0)()
		logf("the server grows")
		interrupted, cancel := context.WithTimeout(context.Background(), op.For.Std())
		defer cancel()
		logf("the first attempt to grow returns %v", w.peers.Grow(interrupted, w.startGrowing))
		ctx, cancel := context.WithTimeout(context.Background(), catchUpLimit)
		defer cancel()
		if err := w.peers.Grow(ctx, w.startGrowing); err != nil {
			panic(fmt.Sprint("the server cannot grow: ", err))
		}
		logf("the server has grown: %v", w.peers.Resume(ctx))
	})
}

func (w *world) startGrowing(ctx context.Context, options *server.Options) (io.Closer, error) {
	cfg := w.configureEmbedded(options)
	cfg.Cluster.Grow = true
	return embedded.Start(ctx, cfg)
}

// configureEmbedded returns the configuration of an embedded server that takes the place of one of the testbed.
func (w *world) configureEmbedded(options *server.Options) embedded.Config {
	cluster := embedded.Cluster{Name: options.Cluster.Name, Addr: options.Cluster.Advertise}
	// The default would also change the timers of the testbed, whose servers would not announce that.
	cluster.ElectionTimeout = cmp.Or(w.ElectionTimeout.Std(), wire.StockElectionTimeout)
	for _, route := range options.Routes {
		cluster.Peers = append(cluster.Peers, route.Host)
	}
	return embedded.Config{
		Name:      options.ServerName,
		Dir:       options.StoreDir,
		MaxStore:  options.JetStreamMaxStore,
		SyncEvery: time.Hour,
		Cluster:   cluster,
		Log:       slog.New(slog.NewTextHandler(nodeLog{w}, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
}
