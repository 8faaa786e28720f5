package conformance

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/kvregistry"
)

var nodeOperations = []operation{
	{"cluster.Dial", func(c *cell) error {
		nc, err := c.dial(c.begin())
		if err == nil {
			nc.Close()
		}
		return err
	}},
	{"cluster.Node.Join", func(c *cell) error {
		n := c.addWorker()
		c.hasEffect = func() bool { return c.isOnline(n) }
		return n.Join(c.begin())
	}},
	{"cluster.Node.Observe", func(c *cell) error {
		n := c.addNode("")
		err := n.Observe(c.begin())
		return expectOne(err, n.Members(), func(m cluster.Member) bool { return m.ID == first })
	}},
	{"cluster.Node.Run", func(c *cell) error {
		return c.addNode("").Run(c.begin(), func(context.Context) error { return nil })
	}},
	{"cluster.Node.Leave", func(c *cell) error {
		n := c.addWorker()
		c.must(n.Join(c.ctx))
		c.hasEffect = func() bool { return !c.isOnline(n) }
		return n.Leave(c.begin())
	}},
	{"cluster.Node.Leave right after an ack", func(c *cell) error {
		n := c.addNodeTo(sideCluster, "")
		cluster.Handle(n, func(context.Context, *cluster.Msg[task[mail]]) error {
			<-n.Leaving()
			return nil
		})
		c.must(n.Join(c.ctx))
		c.must(n.Send(c.ctx, cluster.To(n.ID()), task[mail]{}))
		c.hasEffect = func() bool { return !c.isOnline(n) }
		return n.Leave(c.begin())
	}},
	{"cluster.Node.Retire", func(c *cell) error {
		n := c.addNode(c.id)
		c.must(n.Join(c.ctx))
		c.must(n.Leave(c.ctx))
		c.await("the node is offline", func() bool {
			m, _ := c.node.View().Member(c.id)
			return m.State == cluster.Offline
		})
		return c.node.Retire(c.begin(), c.id, cluster.MailReroute)
	}},
	{"cluster.Node.SetMetadata", func(c *cell) error {
		c.hasEffect = func() bool { return c.node.Self().Metadata["cell"] == c.id }
		return c.node.SetMetadata(c.begin(), map[string]string{"cell": c.id})
	}},
	{"cluster.Node.Check", func(c *cell) error {
		return c.worker.Check(c.begin())
	}},
	{"cluster.Node.Wait", func(c *cell) error {
		return c.node.Wait(c.begin(), func(v cluster.View) bool { return len(v.Members) >= 2 })
	}},
	{"cluster.Node.Watch", func(c *cell) error {
		ctx := c.begin()
		got, err := takeFirst(ctx, c.node.Watch(ctx))
		return expect(err, got.Kind, cluster.Joined)
	}},
}

var lockOperations = []operation{
	{"cluster.Node.Lock", func(c *cell) error {
		return c.lock(c.begin())
	}},
	{"cluster.Node.Lock without waiting", func(c *cell) error {
		return c.lock(c.begin(), cluster.WaitAtMost(0))
	}},
	{"cluster.Node.Lock of a half-taken semaphore", func(c *cell) error {
		c.holdLock(cluster.Places(2))
		return c.lock(c.begin(), cluster.Places(2), cluster.WaitAtMost(0))
	}},
	{"cluster.Node.Holder", func(c *cell) error {
		c.holdLock()
		got, err := c.node.Holder(c.begin(), c.id)
		return expect(err, got.Node, first)
	}},
	{"cluster.Node.Holders", func(c *cell) error {
		c.holdLock()
		got, err := c.node.Holders(c.begin())
		return expectOne(err, got, func(h cluster.Holder) bool { return h.Name == c.id })
	}},
	{"cluster.Node.WatchHolder", func(c *cell) error {
		c.holdLock()
		ctx := c.begin()
		got, err := takeFirst(ctx, c.node.WatchHolder(ctx, c.id))
		return expect(err, got.Node, first)
	}},
}

var registryOperations = []operation{
	{"kvregistry.Registry.Join", func(c *cell) error {
		return c.addRegistry(c.id).Join(c.begin())
	}},
	{"kvregistry.Registry.Observe", func(c *cell) error {
		return c.addRegistry(c.id).Observe(c.begin())
	}},
	{"kvregistry.Registry.Drain", func(c *cell) error {
		return c.joinRegistry().Drain(c.begin())
	}},
	{"kvregistry.Registry.Leave", func(c *cell) error {
		return c.joinRegistry().Leave(c.begin())
	}},
	{"kvregistry.Registry.Retire", func(c *cell) error {
		c.must(c.joinRegistry().Leave(c.ctx))
		return c.registry.Retire(c.begin(), c.id, "reroute")
	}},
	{"kvregistry.Registry.SetMetadata", func(c *cell) error {
		return c.registry.SetMetadata(c.begin(), map[string]string{"cell": c.id})
	}},
	{"kvregistry.Registry.Check", func(c *cell) error {
		return c.registry.Check(c.begin())
	}},
	{"kvregistry.Registry.Wait", func(c *cell) error {
		return c.registry.Wait(c.begin(), func(v kvregistry.View) bool { return len(v.Members) > 0 })
	}},
	{"kvregistry.Registry.Watch", func(c *cell) error {
		ctx := c.begin()
		got, err := takeFirst(ctx, c.registry.Watch(ctx))
		return expect(err, got.Kind, kvregistry.Joined)
	}},
	{"kvregistry.Registry.Lock", func(c *cell) error {
		return c.registry.Lock(c.begin(), c.id, 1, func(context.Context, *kvregistry.Term) error { return nil })
	}},
	{"kvregistry.Registry.TryLock", func(c *cell) error {
		return c.registry.TryLock(c.begin(), c.id, 1, time.Second, func(context.Context, *kvregistry.Term) error { return nil })
	}},
	{"kvregistry.Registry.Holder", func(c *cell) error {
		c.holdRegistryLock()
		got, err := c.registry.Holder(c.begin(), c.id)
		return expect(err, got.Node, "registry")
	}},
	{"kvregistry.Registry.Holders", func(c *cell) error {
		c.holdRegistryLock()
		got, err := c.registry.Holders(c.begin())
		return expectOne(err, got, func(h kvregistry.Holder) bool { return h.Name == c.id })
	}},
	{"kvregistry.Registry.WatchHolder", func(c *cell) error {
		c.holdRegistryLock()
		ctx := c.begin()
		got, err := takeFirst(ctx, c.registry.WatchHolder(ctx, c.id))
		return expect(err, got.Node, "registry")
	}},
}

// addWorker returns a node with a handler, which therefore needs consumers.
func (c *cell) addWorker() *cluster.Node {
	n := c.addNodeTo(sideCluster, "")
	cluster.Handle(n, func(context.Context, *cluster.Msg[task[body]]) error { return nil })
	return n
}

func (c *cell) joinRegistry() *kvregistry.Registry {
	r := c.addRegistry(c.id)
	c.must(r.Join(c.ctx))
	return r
}

func (c *cell) isOnline(worker *cluster.Node) bool {
	m, _ := c.registry.View().Member(worker.ID())
	return m.State == kvregistry.Online
}

// lock takes a free permit, which has to be free again afterwards.
func (c *cell) lock(ctx context.Context, opts ...cluster.LockOption) error {
	c.hasEffect = func() bool {
		all, err := c.node.Holders(c.ctx)
		return err == nil && !slices.ContainsFunc(all, func(h cluster.Holder) bool { return h.Name == c.id && h.Node != first })
	}
	return c.node.Lock(ctx, c.id, func(context.Context, cluster.Term) error { return nil }, opts...)
}

func (c *cell) holdLock(opts ...cluster.LockOption) {
	c.holdUntilCleanup(func(hold func() error) error {
		return c.worker.Lock(c.ctx, c.id, func(context.Context, cluster.Term) error { return hold() }, opts...)
	})
}

func (c *cell) holdRegistryLock() {
	c.holdUntilCleanup(func(hold func() error) error {
		return c.registry.Lock(c.ctx, c.id, 1, func(context.Context, *kvregistry.Term) error { return hold() })
	})
}

func (c *cell) holdUntilCleanup(lock func(hold func() error) error) {
	released := make(chan struct{})
	c.onCleanup(func() { close(released) })

	results := make(chan error, 2)
	go func() {
		results <- lock(func() error {
			results <- nil
			<-released
			return nil
		})
	}()
	c.must(<-results)
}

func takeFirst[T any](ctx context.Context, watch iter.Seq[T]) (none T, err error) {
	for element := range watch {
		return element, nil
	}
	return none, expect(ctx.Err(), "the end of the watch", "an element")
}
