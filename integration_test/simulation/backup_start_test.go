package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
)

// survivor is the server that keeps its disk in loseTwoDisks. It does not have the backup.
const survivor = "s3"

// restoreAtStart empties all servers, and starts them with RestoreFrom. A first attempt is interrupted.
func (w *world) restoreAtStart(b *backup) error {
	for number := range w.Servers {
		if err := w.peers.Peer(number + 1).Destroy(); err != nil {
			return err
		}
	}
	interrupted, cancel := context.WithTimeout(context.Background(), time.Duration(w.random.IntN(8000))*time.Millisecond)
	defer cancel()
	logf("the first attempt to restore returns %v", w.peers.Prepare(interrupted, w.startRestoring(b, 0)))
	return w.startWithBackup(b, 0)
}

// loseTwoDisks returns an error unless a stream that is newer than the backup survives a start with RestoreFrom.
func (w *world) loseTwoDisks(b *backup) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*catchUpLimit)
	defer cancel()
	js, _ := jetstream.New(w.server.Conn()) // Only options can make it fail.
	newer := jetstream.StreamConfig{Name: "NEWER", Replicas: w.Servers, MaxBytes: 1 << 20}
	err := natsio.Retry(ctx, nil, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, newer)
		return err
	})
	sleep(5 * second) // The survivor may be the last to create it.
	if err := errors.Join(err, w.peers.Stop(), w.peers.Peer(1).Destroy(), w.peers.Peer(2).Destroy()); err != nil {
		return err
	}
	if err := w.startWithBackup(b, 20*time.Second); err != nil {
		return err
	}
	err = natsio.Retry(ctx, nil, func(ctx context.Context) error {
		_, err := js.Stream(ctx, newer.Name)
		return err
	})
	if err != nil {
		return fmt.Errorf("the newer stream is gone: %w", err)
	}
	return nil
}

func (w *world) startWithBackup(b *backup, survivorDelay time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), catchUpLimit)
	defer cancel()
	if err := w.peers.Prepare(ctx, w.startRestoring(b, survivorDelay)); err != nil {
		return err
	}
	return w.peers.Resume(ctx)
}

func (w *world) startRestoring(b *backup, survivorDelay time.Duration) func(context.Context, *server.Options) (io.Closer, error) {
	noBackups := w.t.TempDir()
	return func(ctx context.Context, options *server.Options) (io.Closer, error) {
		cfg := w.configureEmbedded(options)
		cfg.RestoreFrom = b.dir
		if cfg.Name == survivor {
			cfg.RestoreFrom = noBackups
			natsio.Sleep(ctx, survivorDelay)
		}
		return embedded.Start(ctx, cfg)
	}
}
