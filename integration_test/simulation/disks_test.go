package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natsio"
)

// recentStreams is how many streams are created just before the loss. Those of the program are in a snapshot of the metadata
// by then, and nats-server starts their groups differently.
const recentStreams = 8

// diskLoss is the result of program.LoseDisks.
type diskLoss struct {
	before, after map[string]uint64 // the last sequence number of each stream
	err           error
}

// embeddedServers holds the servers that have taken the place of those of the testbed, by number.
type embeddedServers []*embedded.Server

func (w *world) loseDisks() {
	at := slices.IndexFunc(w.Ops, func(op program.Op) bool { return op.Do == program.LoseDisks && op.Server <= w.Servers })
	if at < 0 || !w.Disk {
		return
	}
	loss := &diskLoss{}
	loss.err = w.runEmbedded(func(ctx context.Context, servers embeddedServers) error {
		return w.replaceTwoServers(ctx, servers, w.Ops[at], loss)
	})
	logf("two disks were lost: %+v", *loss)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.diskLoss = loss
}

// runEmbedded replaces the servers of the testbed with embedded ones, and stops those once f has returned.
func (w *world) runEmbedded(f func(context.Context, embeddedServers) error) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*catchUpLimit)
	defer cancel()
	servers := make(embeddedServers, w.Servers+1)
	defer func() {
		for number := range servers {
			err = errors.Join(err, servers.stop(number))
		}
	}()
	if err := errors.Join(w.peers.Stop(), w.startEmbedded(ctx, servers)); err != nil {
		return err
	}
	return f(ctx, servers)
}

func (w *world) replaceTwoServers(ctx context.Context, servers embeddedServers, op program.Op, loss *diskLoss) (err error) {
	js, _ := jetstream.New(servers[op.Server].Conn()) // Only options can make it fail.
	if err := createRecentStreams(ctx, js); err != nil {
		return err
	}
	if loss.before, err = readLastSequences(ctx, js); err != nil {
		return err
	}
	sleep(second) // The survivor may be the last to store a message.
	first := w.NextServer(op.Server)
	w.peers.Peer(first).CutRoutes() // Like crashed servers, they hand nothing over.
	w.peers.Peer(w.NextServer(first)).CutRoutes()
	for _, number := range []int{first, w.NextServer(first)} {
		if err := errors.Join(servers.stop(number), w.peers.Peer(number).Destroy()); err != nil {
			return err
		}
		w.peers.Peer(number).Heal()
	}
	sleep(op.For)
	w.peers.Peer(op.Server).Lag(op.After.Std())
	if err := w.startEmbedded(ctx, servers); err != nil {
		return err
	}
	loss.after, err = readLastSequences(ctx, js)
	return err
}

// startEmbedded concurrently starts the servers that are not running.
func (w *world) startEmbedded(ctx context.Context, servers embeddedServers) error {
	errs := make([]error, len(servers))
	var starting sync.WaitGroup
	for number := 1; number < len(servers); number++ {
		if servers[number] != nil {
			continue
		}
		starting.Go(func() { errs[number] = w.startEmbeddedServer(ctx, servers, number) })
	}
	starting.Wait()
	return errors.Join(errs...)
}

func (w *world) startEmbeddedServer(ctx context.Context, servers embeddedServers, number int) (err error) {
	w.peers.Peer(number).RunOnMachine(func(options *server.Options) {
		servers[number], err = embedded.Start(ctx, w.configureEmbedded(options))
	})
	return err
}

func (servers embeddedServers) stop(number int) error {
	s := servers[number]
	if s == nil {
		return nil
	}
	servers[number] = nil
	return s.Close()
}

func nameRecentStream(n int) string { return fmt.Sprint("RECENT", n) }

func createRecentStreams(ctx context.Context, js jetstream.JetStream) (err error) {
	for n := 0; n < recentStreams && err == nil; n++ {
		config := jetstream.StreamConfig{Name: nameRecentStream(n), Replicas: 3, MaxBytes: 1 << 20}
		err = natsio.Retry(ctx, nil, func(ctx context.Context) error {
			if _, err := js.CreateStream(ctx, config); err != nil {
				return err
			}
			_, err := js.Publish(ctx, config.Name, nil)
			return err
		})
	}
	return err
}

// readLastSequences covers the streams that have three replicas on disk.
func readLastSequences(ctx context.Context, js jetstream.JetStream) (map[string]uint64, error) {
	sequences := map[string]uint64{}
	return sequences, natsio.Retry(ctx, nil, func(ctx context.Context) error {
		streams := js.ListStreams(ctx)
		for info := range streams.Info() {
			if info.Config.Replicas >= 3 && info.Config.Storage == jetstream.FileStorage {
				sequences[info.Config.Name] = info.State.LastSeq
			}
		}
		return streams.Err()
	})
}

func checkDiskLoss(k *checker) {
	loss := k.diskLoss
	if loss == nil {
		return
	}
	if k.finds(loss.err != nil) {
		k.fail("the cluster does not recover from the loss of two disks: %v", loss.err)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(loss.before)) {
		if k.finds(loss.after[name] < loss.before[name]) {
			k.fail("%s ended at %d before two disks were lost, and at %d afterwards", name, loss.before[name], loss.after[name])
		}
	}
}
