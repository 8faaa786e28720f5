package simulation

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	// keeperAbsence is how long the only server with the latest writes is cut off.
	keeperAbsence = 10 * second
	// laggardRecoveryLimit is how long all three servers may take to be healthy once that server is back.
	laggardRecoveryLimit = time.Minute
)

// laggardLoss is the result of program.WipeBesideLaggard.
type laggardLoss struct {
	accepted int
	lost     []storedMessage
	recovery time.Duration
	err      error
}

// storedMessage identifies a message that NATS has acknowledged.
type storedMessage struct {
	stream string
	seq    uint64
	body   string
}

func (w *world) wipeBesideLaggard() {
	at := slices.IndexFunc(w.Ops, func(op program.Op) bool { return op.Do == program.WipeBesideLaggard && op.Server <= w.Servers })
	if at < 0 || !w.Disk || w.Servers != 3 {
		return
	}

	loss := &laggardLoss{}
	loss.err = w.runEmbedded(func(ctx context.Context, servers embeddedServers) error {
		return w.replaceBesideLaggard(ctx, servers, w.Ops[at], loss)
	})
	logf("a disk was lost beside a laggard: %+v", *loss)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.laggardLoss = loss
}

func (w *world) replaceBesideLaggard(ctx context.Context, servers embeddedServers, op program.Op, loss *laggardLoss) error {
	laggard := op.Server
	wiped := w.NextServer(laggard)
	keeper := w.NextServer(wiped)
	js, _ := jetstream.New(servers[keeper].Conn()) // Only options can make it fail.
	if err := errors.Join(createRecentStreams(ctx, js), leadCluster(ctx, servers[laggard])); err != nil {
		return err
	}

	w.peers.Peer(laggard).CutRoutes()
	stored := publishFor(ctx, servers[keeper], op.For)

	w.peers.Peer(wiped).CutRoutes() // Like a crashed server, it hands nothing over.
	w.peers.Peer(keeper).CutRoutes()
	if err := errors.Join(servers.stop(wiped), w.peers.Peer(wiped).Destroy()); err != nil {
		return err
	}

	w.peers.Peer(wiped).Heal()
	w.peers.Peer(laggard).Heal()
	started := make(chan error, 1)
	go func() { started <- w.startEmbedded(ctx, servers) }()
	stored = append(stored, publishFor(ctx, servers[laggard], keeperAbsence)...)

	w.peers.Peer(keeper).Heal()
	healed := time.Now()
	if err := <-started; err != nil {
		return err
	}
	for _, s := range servers[1:] {
		if err := awaitHealth(ctx, s); err != nil {
			return err
		}
	}
	loss.recovery = time.Since(healed)

	loss.accepted = len(stored)
	var err error
	loss.lost, err = findLostMessages(ctx, js, stored)
	return err
}

// leadCluster makes a server the leader of the metadata, from which an empty server learns of the streams.
func leadCluster(ctx context.Context, s *embedded.Server) error {
	sys, err := s.System(ctx)
	if err != nil {
		return err
	}
	defer sys.Close()

	request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, s.Name())
	for range 3 { // A leader refuses to hand over to itself, so a request too many changes nothing.
		_, _ = sys.Request(server.JSApiLeaderStepDown, request, time.Second)
		sleep(second)
	}
	return nil
}

// publishFor sends messages to each of the recent streams through one server, and returns those that were acknowledged.
func publishFor(ctx context.Context, s *embedded.Server, d duration) (stored []storedMessage) {
	const interval = 250 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, d.Std())
	defer cancel()
	js, _ := jetstream.New(s.Conn()) // Only options can make it fail.

	var mu sync.Mutex
	var publishing sync.WaitGroup
	for n := range recentStreams {
		publishing.Go(func() {
			for natsio.Sleep(ctx, interval) {
				body := rand.Text()
				attempt, cancel := context.WithTimeout(ctx, interval)
				ack, err := js.Publish(attempt, nameRecentStream(n), []byte(body))
				cancel()
				if err == nil {
					mu.Lock()
					stored = append(stored, storedMessage{ack.Stream, ack.Sequence, body})
					mu.Unlock()
				}
			}
		})
	}
	publishing.Wait()
	return stored
}

// awaitHealth waits until all replicas of a server have caught up.
func awaitHealth(ctx context.Context, s *embedded.Server) error {
	sys, err := s.System(ctx)
	if err != nil {
		return err
	}
	defer sys.Close()

	var health server.ServerAPIHealthzResponse
	for natsio.Sleep(ctx, time.Second) {
		reply, err := sys.Request("$SYS.REQ.SERVER."+sys.ConnectedServerId()+".HEALTHZ", nil, time.Second)
		if err != nil {
			continue
		}
		if err := json.Unmarshal(reply.Data, &health); err != nil {
			return err
		}
		if health.Data.Status == "ok" {
			return nil
		}
	}
	return fmt.Errorf("server %s is not healthy: %+v", s.Name(), health.Data)
}

func findLostMessages(ctx context.Context, js jetstream.JetStream, stored []storedMessage) (lost []storedMessage, err error) {
	for _, r := range stored {
		err := natsio.Retry(ctx, nil, func(ctx context.Context) error {
			stream, err := js.Stream(ctx, r.stream)
			if err != nil {
				return err
			}

			m, err := stream.GetMsg(ctx, r.seq)
			if errors.Is(err, jetstream.ErrMsgNotFound) || (err == nil && string(m.Data) != r.body) {
				lost = append(lost, r)
				return nil
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return lost, nil
}

func checkLaggardLoss(k *checker) {
	loss := k.laggardLoss
	if loss == nil {
		return
	}
	if k.finds(loss.err != nil) {
		k.fail("the cluster does not recover from the loss of a disk beside a laggard: %v", loss.err)
		return
	}

	if k.finds(len(loss.lost) > 0) {
		k.fail("%d of %d acknowledged messages are lost, such as %+v", len(loss.lost), loss.accepted, loss.lost[0])
	}
	if k.finds(loss.recovery > laggardRecoveryLimit) {
		k.fail("the cluster takes %v to recover from the loss of a disk beside a laggard", loss.recovery)
	}
}
