package jobs

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
)

const clusterName = "bench"

// catga is the queue of this library, with default settings.
type catga struct {
	jobStream
	url  string
	nc   *nats.Conn
	node *cluster.Node // used only for sending
}

func openCatga(ctx context.Context, url string) (queue, error) {
	c := &catga{url: url}
	var err error
	if c.nc, c.node, err = c.join(ctx, nil); err != nil {
		return nil, err
	}
	c.js, err = jetstream.New(c.nc)
	c.stream, c.consumer = "catga_"+clusterName+"_WORK", "w:"+Job{}.Kind()
	return c, err
}

// startCatga starts a NATS server and briefly runs a worker, so that the consumer exists.
func startCatga(ctx context.Context, synced bool) (*server, error) {
	s, err := startNATS(ctx, synced)
	if err != nil {
		return nil, err
	}
	stop, err := (&catga{url: s.url}).work(ctx, func(Job) {})
	if err == nil {
		err = stop()
	}
	if err != nil {
		s.end()
		return nil, err
	}
	return s, nil
}

// join starts a node with its own connection. If handle is nil, the node only sends.
func (c *catga) join(ctx context.Context, handle func(Job)) (*nats.Conn, *cluster.Node, error) {
	nc, err := cluster.Dial(ctx, c.url)
	if err != nil {
		return nil, nil, err
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName})
	if err != nil {
		nc.Close()
		return nil, nil, err
	}
	if handle != nil {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[Job]) error {
			handle(m.Body)
			return nil
		})
	}
	if err := n.Join(ctx); err != nil {
		nc.Close()
		return nil, nil, err
	}
	return nc, n, nil
}

func (c *catga) send(ctx context.Context, j Job) error { return c.node.Send(ctx, cluster.Any(), j) }

func (c *catga) sendBatch(ctx context.Context, all []Job) error {
	ms := make([]cluster.Message, len(all))
	for i, j := range all {
		ms[i] = j
	}
	return c.node.SendBatch(ctx, cluster.Any(), ms)
}

func (c *catga) work(ctx context.Context, handle func(Job)) (func() error, error) {
	nc, n, err := c.join(ctx, handle)
	if err != nil {
		return nil, err
	}
	return func() error {
		defer nc.Close()
		return errors.Join(n.Leave(ctx), n.Close())
	}, nil
}

func (c *catga) close() {
	_ = c.node.Close()
	c.nc.Close()
}
