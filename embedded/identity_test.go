package embedded

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/internal/natstest"
)

// awaitClusterID returns the identity that the servers share.
func awaitClusterID(t *testing.T, servers ...*Server) (id string) {
	t.Helper()
	for _, s := range servers {
		natstest.Eventually(t, "the servers have the same identity", func() bool {
			id = servers[0].inst.Gate.Identity().ClusterID
			return id != "" && s.inst.Gate.Identity().ClusterID == id
		})
	}
	return id
}

func TestClustersOfOneNameStayApart(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"with its directory", "with an empty directory", "with TLS"} {
		t.Run(name, func(t *testing.T) {
			if name != "with its directory" {
				natstest.Slow(t)
			}
			t.Parallel()
			cfgs := append(configs(t, 3), configs(t, 3)...)
			ca := newAuthority(t)
			for n := range cfgs {
				cfgs[n].Cluster.Secret = "shared"
				if name == "with TLS" {
					cfgs[n].Cluster.TLS = ca.both(t)
				}
			}
			dialerLog := captureLog(&cfgs[0])
			prod, stage := startAll(t, cfgs[:3]), startAll(t, cfgs[3:])
			stageID := awaitClusterID(t, stage...)
			if awaitClusterID(t, prod...) == stageID {
				t.Fatal("both clusters have the same identity")
			}
			closeAll(prod[2], stage[2])
			moved := cfgs[5]
			moved.Name = stage[2].Name()
			moved.Cluster.Addr = cfgs[2].Cluster.Addr
			moved.Cluster.Peers = []string{cfgs[3].Cluster.Addr, cfgs[4].Cluster.Addr, moved.Cluster.Addr}
			if name == "with an empty directory" {
				moved.Dir = t.TempDir()
			}
			log := captureLog(&moved)
			s := start(t, moved)
			natstest.Eventually(t, "both sides say why", func() bool {
				return strings.Contains(log(), "belongs to another cluster") && strings.Contains(dialerLog(), "belongs to another cluster")
			})
			if awaitClusterID(t, s) != stageID {
				natstest.Violationf(t, "the server has changed clusters")
			}
			for _, s := range []*Server{prod[0], stage[0], s} {
				if voters := must(s.inst.NATS.Jsz(nil)).Meta.Size; voters != 3 {
					natstest.Violationf(t, "%s has %d voters", s.Name(), voters)
				}
			}
			closeAll(s, stage[0], stage[1]) // Its own cluster has learned the new address, and might dial it.
			moved.Cluster.Peers = cfgs[2].Cluster.Peers
			err := startUntilLogged(t, moved, "belongs to another cluster")
			wantError(t, err, ErrNotReady, "belongs to another cluster")
		})
	}
}

func TestServerKeepsItsIdentity(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	servers := startAll(t, cfgs)
	awaitClusterID(t, servers...)
	name := servers[0].Name()
	closeAll(servers[0])
	must(0, os.Remove(filepath.Join(cfgs[0].Dir, markerFile)))
	renamed := cfgs[0]
	renamed.Name = "other"
	_, err := Start(t.Context(), renamed)
	wantError(t, err, ErrDirMode, name)
	if got := start(t, cfgs[0]).Name(); got != name {
		t.Errorf("the server is now %s", got)
	}

	twin := Config{Name: name, Dir: t.TempDir(), Cluster: Cluster{Name: "test", Addr: natstest.Addrs(t, 1)[0]}}
	twin.Cluster.Peers = []string{twin.Cluster.Addr, cfgs[1].Cluster.Addr, cfgs[2].Cluster.Addr}
	err = startUntilLogged(t, twin, "another server named")
	wantError(t, err, ErrNotReady, "another server named")
}

func TestCopyOfARunningPeerIsRefused(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	servers := startAll(t, cfgs)
	awaitClusterID(t, servers...)
	closeAll(servers[1:]...)
	must(0, os.RemoveAll(cfgs[2].Dir))
	must(0, os.CopyFS(cfgs[2].Dir, os.DirFS(cfgs[1].Dir)))
	original := startAll(t, cfgs[1:2])[0]
	_, err := Start(within(t, time.Minute), cfgs[2])
	wantError(t, err, ErrDirMode, fmt.Sprintf("%q, which is running at %s", original.Name(), cfgs[1].Cluster.Addr))
}

func TestRefusedServerLogsOneCause(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	for want, change := range map[string]func(*Config){
		"different secrets": func(cfg *Config) { cfg.Cluster.Secret = "mistyped" },
		"another cluster": func(cfg *Config) {
			dir := must(datadir.Open(cfg.Dir))
			id := must(dir.EnsureIdentity())
			id.ClusterID = "from before a restore"
			must(0, errors.Join(dir.WriteIdentity(id), dir.Close()))
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			cfgs := configs(t, 3)
			for n := range cfgs {
				cfgs[n].Cluster.Secret = "secret"
			}
			refusedLog, healthyLog := captureLog(&cfgs[0]), captureLog(&cfgs[1])
			servers := startAll(t, cfgs)
			replicated(t, servers[0].Conn())
			awaitClusterID(t, servers...)
			closeAll(servers[0])
			change(&cfgs[0])
			_, err := Start(within(t, 20*time.Second), cfgs[0])
			wantError(t, err, ErrNotReady, want)
			for _, text := range []string{err.Error(), refusedLog(), healthyLog()} {
				if !strings.Contains(text, want) || strings.Contains(text, "empty Dir") || strings.Count(text, "\n") > 4 {
					t.Errorf("want a few lines about %q, got:\n%s", want, text)
				}
				t.Log(text)
			}
		})
	}
}
