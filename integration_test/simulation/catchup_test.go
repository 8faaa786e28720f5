package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natsio"
)

// catchUpLoss is the result of program.InterruptCatchUp.
type catchUpLoss struct {
	accepted int
	hidden   []storedMessage // A read has missed them while the laggard was starting.
	lost     []storedMessage
	err      error
}

func (w *world) interruptCatchUp() {
	at := slices.IndexFunc(w.Ops, func(op program.Op) bool { return op.Do == program.InterruptCatchUp && op.Server <= w.Servers })
	if at < 0 || !w.Disk || w.Servers != 3 {
		return
	}

	loss := &catchUpLoss{}
	loss.err = w.runEmbedded(func(ctx context.Context, servers embeddedServers) error {
		return w.restartDuringCatchUp(ctx, servers, w.Ops[at], loss)
	})
	logf("a catch-up was interrupted: %+v", *loss)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.catchUpLoss = loss
}

func (w *world) restartDuringCatchUp(ctx context.Context, servers embeddedServers, op program.Op, loss *catchUpLoss) error {
	laggard := op.Server
	stored, err := w.beginCatchUp(ctx, servers, laggard)
	if err != nil {
		return err
	}

	leader, follower, err := w.findRoles(ctx, servers, laggard)
	if err != nil {
		return err
	}
	w.peers.Peer(leader).CutRouteTo(w.peers.Peer(follower)) // The laggard gets the longest log.
	stored = append(stored, publishFor(ctx, servers[leader], 600*millisecond)...)
	w.peers.Peer(leader).CutRoutes() // Like a crashed server, it hands nothing over.
	if err := servers.stop(leader); err != nil {
		return err
	}
	w.peers.Peer(laggard).Heal()
	sleep(op.For)

	js, _ := jetstream.New(servers[follower].Conn()) // Only options can make it fail.
	reading, stopReading := context.WithCancel(ctx)
	var readers sync.WaitGroup
	readers.Go(func() { loss.hidden = findHiddenMessages(reading, js, stored) })
	err = w.restartLaggard(ctx, servers, laggard)
	stopReading()
	readers.Wait()
	if err != nil {
		return err
	}

	w.peers.Peer(leader).Heal()
	if err := errors.Join(w.peers.Peer(leader).Destroy(), w.startEmbedded(ctx, servers)); err != nil {
		return err
	}
	loss.accepted = len(stored)
	loss.lost, err = findLostMessages(ctx, js, stored)
	return err
}

// beginCatchUp leaves a server with the Raft logs of the recent streams, but without the messages in their snapshots.
func (w *world) beginCatchUp(ctx context.Context, servers embeddedServers, laggard int) ([]storedMessage, error) {
	first := w.NextServer(laggard)
	js, _ := jetstream.New(servers[first].Conn()) // Only options can make it fail.
	if err := createRecentStreams(ctx, js); err != nil {
		return nil, err
	}

	sleep(second) // The laggard learns of the streams.
	w.peers.Peer(laggard).CutRoutes()
	stored := publishFor(ctx, servers[first], 12*second)

	// A server that stops replaces its log with a snapshot.
	if err := errors.Join(servers.stop(first), servers.stop(w.NextServer(first)), w.startEmbedded(ctx, servers)); err != nil {
		return nil, err
	}

	w.peers.Peer(laggard).Heal()
	w.peers.Peer(laggard).StallCatchUps()
	return append(stored, publishFor(ctx, servers[first], 20*second)...), nil // Its higher term first causes elections.
}

// findRoles returns the server that leads the first of the recent streams, and the one that is neither that nor the laggard.
func (w *world) findRoles(ctx context.Context, servers embeddedServers, laggard int) (leader, follower int, _ error) {
	first := w.NextServer(laggard)
	other := w.NextServer(first)
	js, _ := jetstream.New(servers[first].Conn()) // Only options can make it fail.

	var name string
	err := natsio.Retry(ctx, nil, func(ctx context.Context) error {
		stream, err := js.Stream(ctx, nameRecentStream(0))
		if err == nil {
			name = stream.CachedInfo().Cluster.Leader
		}
		return err
	})
	if name == servers[other].Name() {
		return other, first, err
	}
	return first, other, err
}

// restartLaggard allows for a shutdown that outlasts Close, because a replica without a leader sleeps between its attempts.
func (w *world) restartLaggard(ctx context.Context, servers embeddedServers, laggard int) error {
	if err := servers.stop(laggard); err != nil && !errors.Is(err, embedded.ErrFailed) {
		return err
	}
	for {
		err := w.startEmbeddedServer(ctx, servers, laggard)
		if !errors.Is(err, embedded.ErrDirLocked) || !natsio.Sleep(ctx, time.Second) {
			return err
		}
	}
}

// findHiddenMessages reads the first message of each stream until ctx is done, or NATS says that one does not exist.
func findHiddenMessages(ctx context.Context, js jetstream.JetStream, stored []storedMessage) (hidden []storedMessage) {
	firsts := map[string]storedMessage{}
	for _, m := range slices.Backward(stored) {
		firsts[m.stream] = m
	}

	for n := 0; len(hidden) == 0 && natsio.Sleep(ctx, 50*time.Millisecond); n++ {
		m, exists := firsts[nameRecentStream(n%recentStreams)]
		if !exists {
			continue
		}

		attempt, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		err := natsio.RequestAPI(attempt, js.Conn(), "$JS.API.STREAM.MSG.GET."+m.stream, fmt.Appendf(nil, `{"seq":%d}`, m.seq), nil)
		cancel()
		if natsio.Code(err) == jetstream.JSErrCodeMessageNotFound {
			hidden = append(hidden, m)
		}
	}
	return hidden
}

func checkCatchUpLoss(k *checker) {
	loss := k.catchUpLoss
	if loss == nil {
		return
	}
	if k.finds(len(loss.hidden) > 0) {
		k.fail("a client has read an incomplete copy, which lacks %+v", loss.hidden[0])
	}
	if k.finds(loss.err != nil) {
		k.fail("the cluster does not recover from an interrupted catch-up: %v", loss.err)
	}
	if k.finds(len(loss.lost) > 0) {
		k.fail("%d of %d acknowledged messages are lost, such as %+v", len(loss.lost), loss.accepted, loss.lost[0])
	}
}
