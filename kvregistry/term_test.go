package kvregistry

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/kvregistry/internal/schema"
)

func (s site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// takeFences runs a node for some terms, and returns the fencing token of the last one.
func (s site) takeFences(cfg Config, terms int) (fence uint64) {
	n := s.join(cfg)
	for range terms {
		term := mustAcquire(s.t, n.Registry, "name")
		fence = term.Fence()
		n.releaseLock(term)
	}
	s.must(n.Leave(s.t.Context()))
	return fence
}

// copyVolume replaces a directory with a copy of another while the server is stopped.
func (s site) copyVolume(from, to string) {
	s.must(s.server.Stop())
	s.must(os.RemoveAll(to))
	s.must(os.CopyFS(to, os.DirFS(from)))
	time.Sleep(time.Second) // A real restart takes time.
	s.must(s.server.Resume(s.t.Context()))
}

// This is the procedure that the manual prescribes after the restore of a volume snapshot.
func TestFencingTokensRiseAgainAfterAVolumeSnapshot(t *testing.T) {
	for name, noProvision := range map[string]bool{"provisioned": false, "NoProvision": true} {
		t.Run(name, func(t *testing.T) {
			volume, snapshot := t.TempDir(), t.TempDir()
			natstest.Bubble(t, func(t *testing.T) {
				server, err := testbed.Start(t.Context(), testbed.Config{Dir: volume})
				s := site{t, server}
				s.must(err)
				t.Cleanup(server.Close)
				s.takeFences(Config{Node: "a"}, 1)
				cfg := Config{Cluster: "test", Node: "a", NoProvision: noProvision}
				s.copyVolume(volume, snapshot)
				highest := s.takeFences(cfg, 20)
				s.copyVolume(snapshot, volume)
				if fence := s.takeFences(cfg, 1); fence > highest {
					t.Fatalf("the snapshot has not rewound the token: %d follows %d", fence, highest)
				}
				s.resetLocks(cfg)
				if fence := s.takeFences(cfg, 1); fence <= highest {
					t.Errorf("the token %d follows %d", fence, highest)
				}
			})
		})
	}
}

// resetLocks deletes the bucket of locks, and recreates it if the nodes cannot.
func (s site) resetLocks(cfg Config) {
	ctx := s.t.Context()
	js, err := jetstream.New(s.server.Conn())
	s.must(err)
	stream, err := js.Stream(ctx, schema.Stream(schema.Cluster(cfg.Cluster).Locks()))
	s.must(err)
	config := stream.CachedInfo().Config
	s.must(js.DeleteStream(ctx, config.Name))
	if !cfg.NoProvision {
		return
	}
	early, err := New(s.server.Conn(), cfg)
	s.must(err)
	if err := early.Join(ctx); !errors.Is(err, ErrMissing) {
		s.t.Errorf("Join without the bucket: %v", err)
	}
	s.must(early.Close())
	config.FirstSeq = uint64(time.Now().UnixMicro())
	_, err = js.CreateStream(ctx, config)
	s.must(err)
}
