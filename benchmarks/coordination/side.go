package coordination

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/internal/etcd"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/state"
)

const (
	ourName   = "catga"
	theirName = "etcd"

	// The lease of a node is also the TTL of an etcd session.
	defaultLease = etcd.SessionTTL
	shortLease   = 4 * time.Second
)

// client is one connection with its own membership or session.
type client interface {
	// lock calls do with a context that ends if the lock is lost.
	lock(ctx context.Context, name string, do func(context.Context)) error
	// increment reads a counter, and writes it conditionally.
	increment(ctx context.Context, key string) error
	// transfer reads two counters, and writes both in one conditional transaction.
	transfer(ctx context.Context, from, to string) error
	// transferContended is transfer in the way that the system recommends for keys that many callers change.
	transferContended(ctx context.Context, from, to string) error
	// incrementIfExists is increment in a transaction that also reads a key which all callers share.
	incrementIfExists(ctx context.Context, key, shared string) error
	read(ctx context.Context, key string) error
	// putOrders stores the same value under each key, in one transaction.
	putOrders(ctx context.Context, keys []string, value string) error
	// readOrders returns the number of values in the page after a key.
	readOrders(ctx context.Context, after string, limit int) (int, error)
	// watch reports the keys that change, until ctx ends.
	watch(ctx context.Context, changed func(key string))
	close()
}

// side is the servers of one contender.
type side struct {
	name    string
	urls    []string
	pids    func() []int
	kill    func()
	restart func() error
	stop    func()

	clients   []client
	dialed    int
	hasOrders bool
}

func dial(ctx context.Context, name, url, id string, lease time.Duration) (client, error) {
	if name == theirName {
		return dialEtcd(ctx, url, lease)
	}
	return dialCatga(ctx, url, id, lease)
}

// connect returns n clients, which are spread over the servers.
func (s *side) connect(ctx context.Context, n int) ([]client, error) {
	for len(s.clients) < n {
		if err := s.addClient(ctx, s.urls[s.dialed%len(s.urls)]); err != nil {
			return nil, err
		}
	}
	return s.clients[:n], nil
}

func (s *side) addClient(ctx context.Context, url string) error {
	s.dialed++
	c, err := dial(ctx, s.name, url, fmt.Sprint("n", s.dialed), defaultLease)
	if err == nil {
		s.clients = append(s.clients, c)
	}
	return err
}

func (s *side) dropClients() {
	for _, c := range s.clients {
		c.close()
	}
	s.clients = nil
}

func (s *side) close() {
	s.dropClients()
	s.stop()
}

func startNATS(n int) (*side, error) {
	servers, err := bench.StartSyncedServers(n)
	if err != nil {
		return nil, err
	}
	return &side{
		name: ourName,
		urls: strings.Split(servers.URL(), ","),
		pids: func() (pids []int) {
			for _, s := range servers.All() {
				pids = append(pids, s.PID())
			}
			return pids
		},
		kill: func() {
			for _, s := range servers.All() {
				s.Kill()
			}
		},
		restart: servers.Restart,
		stop:    servers.Close,
	}, nil
}

type catgaClient struct {
	node   *cluster.Node
	store  *state.Store[int]
	orders *state.Store[string]
}

func dialCatga(ctx context.Context, url, id string, lease time.Duration) (client, error) {
	nc, err := cluster.Dial(ctx, url)
	if err != nil {
		return nil, err
	}
	var c catgaClient
	if c.node, err = cluster.New(nc, cluster.Config{Cluster: "bench", Node: id, Lease: lease}); err != nil {
		nc.Close()
		return nil, err
	}
	if err = c.node.Join(ctx); err == nil {
		c.store, err = state.Open[int](ctx, c.node, "counters")
	}
	if err == nil {
		c.orders, err = state.Open[string](ctx, c.node, "orders")
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c catgaClient) lock(ctx context.Context, name string, do func(context.Context)) error {
	err := c.node.Lock(ctx, name, func(ctx context.Context, _ cluster.Term) error {
		do(ctx)
		return nil
	})
	if errors.Is(err, cluster.ErrTermEnded) { // do has seen that.
		return nil
	}
	return err
}

func (c catgaClient) increment(ctx context.Context, key string) error {
	_, err := c.store.Update(ctx, key, func(n *int) error {
		*n++
		return nil
	})
	return err
}

func (c catgaClient) transfer(ctx context.Context, from, to string) error {
	_, err := c.store.UpdateMany(ctx, []string{from, to}, func(counts map[string]int) error {
		counts[from]--
		counts[to]++
		return nil
	})
	return err
}

func (c catgaClient) transferContended(ctx context.Context, from, to string) error {
	return c.transfer(ctx, from, to)
}

func (c catgaClient) incrementIfExists(ctx context.Context, key, shared string) error {
	return c.store.Transact(ctx, func(tx *state.Tx[int]) error {
		if _, err := tx.Get(shared); err != nil {
			return err
		}
		n, _ := tx.Get(key) // Any error but ErrNotFound fails the run.
		tx.Set(key, n+1)
		return nil
	})
}

func (c catgaClient) putOrders(ctx context.Context, keys []string, value string) error {
	return c.orders.Transact(ctx, func(tx *state.Tx[string]) error {
		for _, key := range keys {
			tx.Set(key, value)
		}
		return nil
	})
}

func (c catgaClient) readOrders(ctx context.Context, after string, limit int) (int, error) {
	page, err := c.orders.Range(ctx, state.Query{Prefix: orderPrefix, After: after, Limit: limit})
	return len(page), err
}

func (c catgaClient) read(ctx context.Context, key string) error {
	_, err := c.store.Get(ctx, key)
	return err
}

func (c catgaClient) watch(ctx context.Context, changed func(string)) {
	for change, err := range c.store.Watch(ctx) {
		if err == nil { // Otherwise the case runs into its timeout.
			changed(change.Key)
		}
	}
}

func (c catgaClient) close() {
	_ = c.node.Close()
	c.node.Conn().Close()
}
