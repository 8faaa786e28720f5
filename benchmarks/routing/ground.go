package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

const (
	clusterName = "bench"
	// seenWithin is how long a node may take to appear in the views of the others.
	seenWithin = 30 * time.Second
)

// ground is the fixture for the cases of one transport: a server, a callee that serves every side, and the callers.
// Each side has one connection for its caller and one for its callee, all with the same settings.
type ground struct {
	transport  string
	sample     time.Duration
	oneProcess bool // whether the caller and the callee share a process
	dial       dialer

	callee callee
	node   *cluster.Node // the Catga caller
	nc     *nats.Conn    // connection of the other callers
	js     jetstream.JetStream
	body   []byte

	many bool // whether the nodes for gathers have been started
	ends []func()
}

type dialer func(ctx context.Context) (*nats.Conn, error)

// open starts the server and the callee, and joins the cluster.
func (s *Suite) open(ctx context.Context, transport string) (g *ground, err error) {
	g = &ground{transport: transport, sample: s.sample, body: make([]byte, bodySize)}
	defer func() {
		if err != nil {
			g.close()
		}
	}()
	if transport == inproc {
		err = g.startInProcess(ctx)
	} else {
		err = g.startTCP(s.profile)
	}
	if err != nil {
		return g, err
	}
	if g.node, _, err = join(ctx, g.dial, "caller", &g.ends, nil); err != nil {
		return g, err
	}
	if g.nc, err = g.conn(ctx); err != nil {
		return g, err
	}
	if g.js, err = jetstream.New(g.nc, jetstream.WithPublishAsyncMaxPending(1000)); err != nil {
		return g, err
	}
	if err := awaitHandlers(ctx, g.node, kindEcho, 1); err != nil {
		return g, err
	}
	return g, g.makeRawStream(ctx)
}

func (g *ground) startTCP(profile string) error {
	start := func() (*bench.Servers, error) { return bench.StartServers(1) }
	if g.transport == synced {
		start = func() (*bench.Servers, error) { return bench.StartSynced(0) }
	}
	servers, err := start()
	if err != nil {
		return err
	}
	g.ends = append(g.ends, servers.Close)
	g.dial = dialTo(servers.URL())
	remote, err := startCallee(calleeConfig{URL: servers.URL(), Profile: profile})
	if err != nil {
		return err
	}
	g.ends = append(g.ends, remote.close)
	g.callee = remote
	return nil
}

func (g *ground) startInProcess(ctx context.Context) error {
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		return err
	}
	g.ends = append(g.ends, func() { _ = srv.Close() })
	g.dial = func(ctx context.Context) (*nats.Conn, error) { return srv.Dial(ctx) }
	local, err := newLocalCallee(ctx, g.dial)
	if err != nil {
		return err
	}
	g.ends = append(g.ends, local.close)
	g.callee, g.oneProcess = local, true
	return nil
}

// conn opens another connection, which g.close closes.
func (g *ground) conn(ctx context.Context) (*nats.Conn, error) {
	nc, err := g.dial(ctx)
	if err == nil {
		g.ends = append(g.ends, nc.Close)
	}
	return nc, err
}

func dialTo(url string) dialer {
	return func(ctx context.Context) (*nats.Conn, error) { return cluster.Dial(ctx, url) }
}

// close releases everything in reverse order.
func (g *ground) close() {
	for _, end := range slices.Backward(g.ends) {
		end()
	}
	g.ends = nil
}

// join starts a node with a connection of its own. register adds its handlers.
func join(ctx context.Context, dial dialer, id string, ends *[]func(), register func(*cluster.Node)) (*cluster.Node, *nats.Conn, error) {
	nc, err := dial(ctx)
	if err != nil {
		return nil, nil, err
	}
	*ends = append(*ends, nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: id})
	if err != nil {
		return nil, nil, err
	}
	if register != nil {
		register(n)
	}
	*ends = append(*ends, func() { _ = n.Close() })
	return n, nc, n.Join(ctx)
}

// awaitHandlers waits until n sees count nodes that handle kind.
func awaitHandlers(ctx context.Context, n *cluster.Node, kind string, count int) error {
	ctx, cancel := context.WithTimeout(ctx, seenWithin)
	defer cancel()
	if err := n.Wait(ctx, func(v cluster.View) bool { return len(v.Handlers(kind)) == count }); err != nil {
		return fmt.Errorf("waiting for %d nodes that handle %s: %w", count, kind, err)
	}
	return nil
}

const (
	// ourStream holds the work queues of Catga, and rawStream those of the plain program. They have the same
	// configuration, except that rawStream has work-queue retention, like any program that does not delete messages
	// itself.
	ourStream = "catga_" + clusterName + "_WORK"
	rawStream = "RAW_WORK"
)

func ourSubject(kind string) string { return "catga." + clusterName + ".work." + kind }
func rawSubject(kind string) string { return "rawwork." + kind }
func consumerOf(kind string) string { return "w:" + kind }

func (g *ground) makeRawStream(ctx context.Context) error {
	s, err := g.js.Stream(ctx, ourStream)
	if err != nil {
		return err
	}
	cfg := s.CachedInfo().Config
	cfg.Name, cfg.Subjects, cfg.Metadata, cfg.Retention = rawStream, []string{rawSubject(">")}, nil, jetstream.WorkQueuePolicy
	if _, err := g.js.CreateStream(ctx, cfg); err != nil {
		return fmt.Errorf("stream %s: %w", rawStream, err)
	}
	for _, kind := range storedKinds {
		consumer, err := s.Consumer(ctx, consumerOf(kind))
		if err != nil {
			return err
		}
		cfg := consumer.CachedInfo().Config
		cfg.FilterSubject, cfg.FilterSubjects, cfg.Metadata = "", []string{rawSubject(kind)}, nil
		if _, err := g.js.CreateConsumer(ctx, rawStream, cfg); err != nil {
			return fmt.Errorf("consumer %s: %w", cfg.Durable, err)
		}
	}
	return nil
}

// purge removes the messages of a subject.
func (g *ground) purge(ctx context.Context, stream, subject string) error {
	s, err := g.js.Stream(ctx, stream)
	if err != nil {
		return err
	}
	return s.Purge(ctx, jetstream.WithPurgeSubject(subject))
}

var errShort = errors.New("some messages did not arrive")
