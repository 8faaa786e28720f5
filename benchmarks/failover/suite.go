package failover

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/internal/etcd"
	"github.com/catga/catga-go/embedded"
)

const (
	suiteName    = "failover"
	defaultKills = 10

	caseEmbedded = "embedded"
	caseAccount  = "account"
	caseStock    = "stock"
	caseEtcd     = "etcd"
)

// samples has the seconds from each kill until the next leader, and until work resumes.
type samples struct{ leader, work []float64 }

// Suite is the suite "failover".
type Suite struct{}

// Flags implements bench.Suite.
func (*Suite) Flags(*flag.FlagSet) {}

// Cases implements bench.Suite.
func (*Suite) Cases() []string { return []string{caseEmbedded, caseAccount, caseStock, caseEtcd} }

// Targets implements bench.Suite. The suite only reports.
func (*Suite) Targets() []bench.Target { return nil }

// Run implements bench.Suite. The cases mostly wait, so they run concurrently, each with its own processes.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) (err error) {
	kills := cmp.Or(opts.Rounds, defaultKills)
	var peer *etcd.Servers
	if opts.Wants(caseEtcd) { // Building etcd must not disturb a measurement.
		if peer, err = etcd.Start(ctx, copies); err != nil {
			return fmt.Errorf("start etcd: %w", err)
		}
		defer peer.Close()
	}
	measure := map[string]func() (samples, error){
		caseEmbedded: func() (samples, error) { return measureEmbedded(ctx, kills) },
		caseAccount:  func() (samples, error) { return measureSeparate(ctx, bench.StartSyncedServers, kills) },
		caseStock:    func() (samples, error) { return measureSeparate(ctx, bench.StartStockServers, kills) },
		caseEtcd:     func() (samples, error) { return measureEtcd(ctx, peer, kills) },
	}
	names := slices.DeleteFunc(s.Cases(), func(name string) bool { return !opts.Wants(name) })
	errs := make([]error, len(names))
	var running sync.WaitGroup
	for i, name := range names {
		running.Go(func() {
			measured, err := measure[name]()
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", name, err)
				return
			}
			out.Print(summarize(name, measured))
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// summarize returns the row of a case. Its figures are the times until the next leader, and its note has both columns.
func summarize(name string, s samples) bench.Result {
	label := "work handled again"
	if name == caseEtcd {
		label = "next write"
	}
	r := bench.Result{Suite: suiteName, Case: name, Nodes: copies, Unit: "s", LowerIsBetter: true}.Of(s.leader)
	resumed := bench.Result{}.Of(s.work)
	r.Note = fmt.Sprintf("next leader %.2f s, worst %.2f s; %s %.2f s, worst %.2f s", r.Ours, r.Max, label, resumed.Ours, resumed.Max)
	return r
}

func newServiceTrio(url string) *trio {
	t := &trio{role: roleService, heartbeat: time.Second}
	for i := range t.configs {
		t.configs[i] = copyConfig{URL: url, Server: embedded.Config{Name: fmt.Sprint("n", i+1)}}
	}
	return t
}

// measureEmbedded measures copies that each embed a server, which is killed with them.
func measureEmbedded(ctx context.Context, kills int) (samples, error) {
	dir, err := os.MkdirTemp("", "catga-bench-")
	if err != nil {
		return samples{}, err
	}
	defer os.RemoveAll(dir)
	ports, err := bench.FreePorts(2 * copies)
	if err != nil {
		return samples{}, err
	}
	var addrs []string
	for _, port := range ports {
		addrs = append(addrs, fmt.Sprint("127.0.0.1:", port))
	}
	t := newServiceTrio("")
	var peers []string
	for i, cfg := range t.configs {
		peers = append(peers, cfg.Server.Name+"="+addrs[i])
	}
	for i := range t.configs {
		server := &t.configs[i].Server
		server.Dir = filepath.Join(dir, server.Name)
		server.Addr = addrs[copies+i]
		server.Cluster = embedded.Cluster{Name: "bench", Peers: peers}
	}
	return t.measureKills(ctx, kills)
}

// measureSeparate measures clients of one server, which keeps running.
func measureSeparate(ctx context.Context, start func(n int) (*bench.Servers, error), kills int) (samples, error) {
	server, err := start(1)
	if err != nil {
		return samples{}, err
	}
	defer server.Close()
	return newServiceTrio(server.URL()).measureKills(ctx, kills)
}
