//go:build unix

package embedded

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
)

func awaitFailure(t *testing.T, s *Server, text string) {
	t.Helper()
	select {
	case <-s.Done():
	case <-time.After(time.Minute):
		t.Fatal("the server keeps running")
	}
	if err := s.Err(); !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), text) {
		t.Errorf("the server has stopped with %v, want %q", err, text)
	}
}

func TestServerStopsWhenItsStoreIsReplaced(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfg := Config{Dir: t.TempDir()}
	captureLog(&cfg)
	s := start(t, cfg)
	must(0, os.RemoveAll(filepath.Join(cfg.Dir, storeDir)))
	must(0, os.MkdirAll(filepath.Join(cfg.Dir, storeDir), 0o700))
	awaitFailure(t, s, "deleted or moved")
}

func TestDeletedDirectoryIsCopiedFromThePeers(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfgs := configs(t, 3)
	captureLog(&cfgs[0])
	servers := startAll(t, cfgs)
	fillStream(t, servers[1], "S", 3)
	awaitComplete(t, "S", servers...)
	cfgs[0].Name = servers[0].Name()
	natstest.Eventually(t, "the directory is deleted", func() bool { return os.RemoveAll(cfgs[0].Dir) == nil })
	awaitFailure(t, servers[0], "deleted or moved")
	awaitComplete(t, "S", start(t, cfgs[0]))
}

func TestStatusSaysWhyAServerCannotWrite(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfg := Config{Dir: t.TempDir(), Name: "shop-1"}
	captureLog(&cfg)
	s := start(t, cfg)
	node := must(cluster.New(s.Conn(), cluster.Config{Cluster: "shop", Log: cfg.Log}))
	defer node.Close()
	must(0, node.Join(t.Context()))
	fillStream(t, s, "S", 1)

	// Neither the next block of the stream nor the probe can be created.
	blocks, probe := streamFile(cfg, "S", "msgs"), filepath.Join(cfg.Dir, probeFile)
	must(0, os.MkdirAll(filepath.Join(probe, "obstacle"), 0o700))
	must(0, os.RemoveAll(blocks))
	must(0, os.WriteFile(blocks, nil, 0o600))
	js, inspector := jetStream(t, s.Conn()), dashboard.Inspect(node)
	natstest.Eventually(t, "the failure is a finding", func() bool {
		_, _ = js.Publish(within(t, time.Second), "S", bytes.Repeat([]byte("x"), 20_000))
		state, err := inspector.State(t.Context())
		if err != nil {
			return false
		}
		state.Complete(0)
		return slices.ContainsFunc(state.Findings, func(f dashboard.Finding) bool {
			return f.Code == "server_stalled" && f.Server == "shop-1" && strings.Contains(f.Detail, probeFile)
		})
	})
	must(0, os.RemoveAll(probe))
	awaitFailure(t, s, "restart the process")
}
