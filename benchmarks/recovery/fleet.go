package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	servers           = 3
	clientsPerProcess = 15
	startTimeout      = 3 * time.Minute
	sendTimeout       = 5 * time.Second
	pollInterval      = 250 * time.Millisecond
	// busyProbes is enough for each kind and each partition of the keys.
	busyProbes = 96
)

// fleet is a cluster of Catga.
type fleet struct {
	scenario
	resources
	processes []*bench.Process // those with nodes
	clients   []*bench.Process // those without a server
	observer  *cluster.Node
	monitor   string // the monitoring address of the first embedded server
	members   []string
	probed    int // the number of rounds of probes so far
}

func (f *fleet) start(ctx context.Context) error {
	url, err := f.startServers(ctx)
	if err != nil {
		return err
	}

	for left := f.size; left > 0; left -= clientsPerProcess {
		p, err := f.addProcess(processConfig{Nodes: min(left, clientsPerProcess), URL: url})
		if err != nil {
			return err
		}
		f.clients = append(f.clients, p)
	}
	if err := f.awaitHolders(ctx); err != nil {
		return err
	}
	return f.startObserver(ctx, url)
}

func (f *fleet) startServers(ctx context.Context) (url string, _ error) {
	if f.name != caseStock {
		return f.startEmbeddedServers(ctx)
	}

	stock, err := bench.StartStockServers(servers)
	if err != nil {
		return "", err
	}
	f.onClose(stock.Close)
	for _, s := range stock.All() {
		f.servers = append(f.servers, s.Process())
	}
	return stock.URL(), nil
}

func (f *fleet) startEmbeddedServers(ctx context.Context) (url string, _ error) {
	dir, err := os.MkdirTemp("", "catga-bench-")
	if err != nil {
		return "", err
	}
	f.onClose(func() { _ = os.RemoveAll(dir) })

	ports, err := bench.FreePorts(2*servers + 1)
	if err != nil {
		return "", err
	}
	f.monitor = fmt.Sprint("127.0.0.1:", ports[2*servers])

	var peers, urls []string
	for i := range servers {
		peers = append(peers, fmt.Sprintf("n%d=127.0.0.1:%d", i, ports[i]))
		urls = append(urls, fmt.Sprint("127.0.0.1:", ports[servers+i]))
	}

	for i := range servers {
		name := fmt.Sprint("n", i)
		cfg := embedded.Config{Name: name, Dir: filepath.Join(dir, name), Addr: urls[i]}
		cfg.Cluster = embedded.Cluster{Name: clusterName, Peers: peers, ElectionTimeout: f.electionTimeout}
		if i == 0 {
			cfg.Monitor = f.monitor
		}
		p, err := f.addProcess(processConfig{Nodes: 1, Server: cfg})
		if err != nil {
			return "", err
		}
		f.servers = append(f.servers, p)
	}
	return strings.Join(urls, ","), f.awaitHolders(ctx)
}

func (f *fleet) addProcess(cfg processConfig) (*bench.Process, error) {
	p, err := bench.StartRole(roleNodes)
	if err != nil {
		return nil, err
	}
	f.onClose(p.Kill)

	f.processes = append(f.processes, p)
	f.nodes += cfg.Nodes
	cfg.Mail = f.mail
	cfg.IsBusy = f.name == caseBusy
	return p, p.Tell(cfg)
}

func (f *fleet) startObserver(ctx context.Context, url string) error {
	nc, err := cluster.Dial(ctx, url)
	if err != nil {
		return err
	}
	f.onClose(nc.Close)

	f.observer, err = cluster.New(nc, cluster.Config{Cluster: clusterName, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	if err := f.observer.Observe(ctx); err != nil {
		return err
	}

	err = f.observer.Wait(ctx, func(v cluster.View) bool { return len(v.Members) == f.nodes })
	for _, m := range f.observer.View().Members {
		f.members = append(f.members, m.ID)
	}
	return err
}

func (f *fleet) awaitHolders(ctx context.Context) error { return f.awaitCounters(ctx, f.isHolding) }

// isHolding reports whether all locks are held, all tasks are running, and all copies of the directory are complete.
func (f *fleet) isHolding(c counters) bool {
	if f.name == caseBusy && (c.Tasks != busyTasks || c.Entries != f.nodes*f.nodes) {
		return false
	}
	return c.Holders == int64(f.nodes)
}

func (f *fleet) awaitCounters(ctx context.Context, isDone func(counters) bool) error {
	for natsio.Sleep(ctx, pollInterval) {
		sum, err := sumCounters(f.processes)
		if err != nil || isDone(sum) {
			return err
		}
	}
	return ctx.Err()
}

// awaitRecovery waits for the locks, and then for a queued message, and for a new mail and a new broadcast on every node that
// takes them. Limited servers have no CPU time for that burst, so only their locks count.
func (f *fleet) awaitRecovery(ctx context.Context) error {
	if err := f.awaitHolders(ctx); err != nil || f.name == caseStall {
		return err
	}

	var senders sync.WaitGroup
	defer senders.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	missing, sends := f.planProbes()
	for _, send := range sends {
		senders.Go(func() {
			for send(ctx) != nil && natsio.Sleep(ctx, time.Second) {
			}
		})
	}
	return f.awaitCounters(ctx, func(c counters) bool {
		for _, name := range c.Probes {
			delete(missing, name)
		}
		return len(missing) == 0 && f.isHolding(c)
	})
}

// planProbes returns the names that the nodes must report, and the sends that cause that.
func (f *fleet) planProbes() (names map[string]bool, sends []func(context.Context) error) {
	f.probed++
	names = map[string]bool{}

	queued := work{Probe: fmt.Sprint(f.probed, "-any")}
	names[queued.Probe] = true
	sends = append(sends, func(ctx context.Context) error { return f.observer.Send(ctx, cluster.Any(), queued) })
	if f.mail == cluster.MailNone {
		return names, sends
	}

	broadcast := work{Probe: fmt.Sprint(f.probed, "-all-"), IsBroadcast: true}
	sends = append(sends, func(ctx context.Context) error { return f.observer.Send(ctx, cluster.All(), broadcast) })
	for _, id := range f.members {
		mail := work{Probe: fmt.Sprint(f.probed, "-mail-", id)}
		names[mail.Probe] = true
		names[broadcast.Probe+id] = true
		sends = append(sends, func(ctx context.Context) error { return f.observer.Send(ctx, cluster.To(id), mail) })
	}

	if f.name == caseBusy {
		for i := range busyProbes {
			name := fmt.Sprint("busy-", f.probed, "-", i)
			names[name] = true
			sends = append(sends, func(ctx context.Context) error { return sendBusyMessage(ctx, f.observer, i, name) })
		}
	}
	return names, sends
}

func (f *fleet) countMessages() (uint64, error) {
	sum, err := sumCounters(f.clients)
	return sum.Messages, err
}

func (f *fleet) listClientPIDs() (pids []int) {
	for _, p := range f.clients {
		pids = append(pids, p.PID())
	}
	return pids
}

func sumCounters(processes []*bench.Process) (sum counters, _ error) {
	for _, p := range processes {
		var c counters
		if err := errors.Join(p.Tell(struct{}{}), p.Hear(&c)); err != nil {
			return sum, err
		}
		sum.Holders += c.Holders
		sum.Terms += c.Terms
		sum.Tasks += c.Tasks
		sum.Entries += c.Entries
		sum.Messages += c.Messages
		sum.Probes = append(sum.Probes, c.Probes...)
	}
	return sum, nil
}
