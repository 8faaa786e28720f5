package recovery

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	servers           = 3
	clientsPerProcess = 15
	startTimeout      = 3 * time.Minute
)

// fleet holds the processes of one round. The servers come first.
type fleet struct {
	processes []*bench.Process
	nodes     int64
}

func (f *fleet) start(ctx context.Context, dir string, clients int, electionTimeout time.Duration) error {
	ports, err := bench.FreePorts(2 * servers)
	if err != nil {
		return err
	}
	var peers, urls []string
	for i := range servers {
		peers = append(peers, fmt.Sprintf("n%d=127.0.0.1:%d", i, ports[i]))
		urls = append(urls, fmt.Sprint("127.0.0.1:", ports[servers+i]))
	}

	for i := range servers {
		name := fmt.Sprint("n", i)
		cfg := embedded.Config{Name: name, Dir: filepath.Join(dir, name), Addr: urls[i]}
		cfg.Cluster = embedded.Cluster{Name: "bench", Peers: peers, ElectionTimeout: electionTimeout}
		if err := f.add(processConfig{Nodes: 1, Server: cfg}); err != nil {
			return err
		}
	}
	if err := f.awaitHolders(ctx, startTimeout); err != nil {
		return err
	}

	for ; clients > 0; clients -= clientsPerProcess {
		if err := f.add(processConfig{Nodes: min(clients, clientsPerProcess), URL: strings.Join(urls, ",")}); err != nil {
			return err
		}
	}
	return f.awaitHolders(ctx, startTimeout)
}

func (f *fleet) add(cfg processConfig) error {
	p, err := bench.StartRole(roleNodes)
	if err != nil {
		return err
	}

	f.processes = append(f.processes, p)
	f.nodes += int64(cfg.Nodes)
	return p.Tell(cfg)
}

var errLocksMissing = errors.New("some nodes do not hold their locks")

func (f *fleet) awaitHolders(ctx context.Context, limit time.Duration) error {
	for began := time.Now(); time.Since(began) < limit; {
		if !natsio.Sleep(ctx, 250*time.Millisecond) {
			return ctx.Err()
		}

		sum, err := sumCounters(f.processes)
		if err != nil || sum.Holders == f.nodes {
			return err
		}
	}
	return errLocksMissing
}

func sumCounters(processes []*bench.Process) (sum counters, _ error) {
	for _, p := range processes {
		var c counters
		if err := errors.Join(p.Tell(struct{}{}), p.Hear(&c)); err != nil {
			return sum, err
		}
		sum.Holders += c.Holders
		sum.Messages += c.Messages
	}
	return sum, nil
}

// usage is the load of a period.
type usage struct {
	share    float64 // of a core, for the busiest server
	messages float64 // per second, from all clients
}

func (f *fleet) measureUsage(ctx context.Context, period time.Duration) (u usage, _ error) {
	before, errBefore := f.readMeters()
	natsio.Sleep(ctx, period)
	after, errAfter := f.readMeters()

	seconds := after.at.Sub(before.at).Seconds()
	u.messages = float64(after.Messages-before.Messages) / seconds
	for i := range servers {
		u.share = max(u.share, (after.cpu[i]-before.cpu[i]).Seconds()/seconds)
	}
	return u, errors.Join(errBefore, errAfter, ctx.Err())
}

type meters struct {
	counters
	cpu [servers]time.Duration
	at  time.Time
}

func (f *fleet) readMeters() (m meters, err error) {
	m.counters, err = sumCounters(f.processes[servers:])
	for i := 0; i < servers && err == nil; i++ {
		m.cpu[i], err = readCPUTime(f.processes[i])
	}
	m.at = time.Now()
	return m, err
}

func (f *fleet) close() {
	for _, p := range f.processes {
		p.Kill()
	}
}
