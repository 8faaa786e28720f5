package admin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/embedded/internal/natsimpl/timers"
	"github.com/catga/catga-go/internal/natstest"
)

// This stream is too small for a Raft snapshot, and too large for one round of a catch-up.
const (
	copiedMessages = 3000
	copiedSize     = 2000
)

// pausableServer runs m1 in a child process.
type pausableServer struct {
	Dir             string
	Peers           []string
	ElectionTimeout time.Duration
}

func (p pausableServer) configure(n int) embedded.Config {
	name := fmt.Sprint("m", n+1)
	return embedded.Config{
		Name: name, Dir: p.Dir + "/" + name,
		Cluster: embedded.Cluster{Name: "test", Addr: p.Peers[n], Peers: p.Peers, ElectionTimeout: p.ElectionTimeout},
	}
}

func (p pausableServer) serve() error {
	s, err := embedded.Start(context.Background(), p.configure(0))
	if err != nil {
		return err
	}
	natstest.AwaitEndOfInput()
	return s.Close()
}

// startOthers starts m2 and m3 in the background.
func (p pausableServer) startOthers(ctx context.Context, t *testing.T) (await func() []*embedded.Server) {
	servers := make([]*embedded.Server, 2)
	errs := make([]error, 2)
	var both sync.WaitGroup
	for n := range servers {
		both.Go(func() {
			servers[n], errs[n] = embedded.Start(ctx, p.configure(n+1))
			if errs[n] == nil {
				t.Cleanup(func() { _ = servers[n].Close() })
			}
		})
	}
	return func() []*embedded.Server {
		both.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
		return servers
	}
}

// measureCopy returns the size of the stream and its Raft log on a server. After an election, a snapshot can replace the log.
func (p pausableServer) measureCopy(n int) (size int64) {
	for _, block := range filestore.Glob(p.configure(n).Dir, "jetstream/*/*/S*/msgs/*.blk") {
		if info, err := os.Stat(block); err == nil {
			size += info.Size()
		}
	}
	return size
}

// recoverWithPausedSurvivor leaves two replacements alone with partial logs, which nats-server takes for complete ones.
func recoverWithPausedSurvivor(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	p := pausableServer{Dir: t.TempDir(), Peers: natstest.Addrs(t, 3), ElectionTimeout: *electionTimeout}
	survivor := natstest.Spawn(t, natstest.Role(p))
	others := p.startOthers(ctx, t)()
	fillCopiedStream(ctx, t, jetStream(t, others[0].Conn()))
	natstest.Eventually(t, "the survivor has all messages", func() bool { return stored(t, others[0], "m1")[0] == copiedMessages })
	var both sync.WaitGroup
	for n, s := range others {
		both.Go(func() {
			if err := errors.Join(s.Close(), os.RemoveAll(p.configure(n+1).Dir)); err != nil {
				t.Error(err)
			}
		})
	}
	both.Wait()
	time.Sleep(22 * time.Second) // The survivor steps down, so that it later begins both copies at the same time.

	awaitReplacements := p.startOthers(ctx, t)
	for min(p.measureCopy(1), p.measureCopy(2)) < copiedSize && ctx.Err() == nil {
		time.Sleep(2 * time.Millisecond) // No event announces the beginning of a copy.
	}
	survivor.Pause()
	time.Sleep(6 * timers.Current()) // The replacements hold several elections.
	t.Logf("during the pause, the copies had %d and %d of %d bytes", p.measureCopy(1), p.measureCopy(2), p.measureCopy(0))
	survivor.Resume()

	replacement := awaitReplacements()[0]
	js := jetStream(t, replacement.Conn())
	put(t, js, "after the copy")
	var got uint64
	natstest.Eventually(t, "the stream has a leader", func() bool {
		stream, err := js.Stream(within(t, 3*time.Second), "S")
		if err == nil {
			got = stream.CachedInfo().State.Msgs
		}
		return err == nil
	})
	if got != copiedMessages+1 {
		natstest.Violationf(t, "the stream has %d messages, want %d", got, copiedMessages+1)
	}
}

func fillCopiedStream(ctx context.Context, t *testing.T, js jetstream.JetStream) {
	natstest.Eventually(t, "the stream exists", func() bool {
		_, err := js.CreateStream(within(t, 3*time.Second), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.x"}, Replicas: 3})
		return err == nil
	})

	const senders = 10
	var sending sync.WaitGroup
	for first := range senders {
		sending.Go(func() {
			for n := first; n < copiedMessages && ctx.Err() == nil; {
				attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
				_, err := js.Publish(attempt, "s.x", make([]byte, copiedSize), jetstream.WithMsgID(fmt.Sprint(n)))
				cancel()
				if err == nil {
					n += senders
				}
			}
		})
	}
	sending.Wait()
}
