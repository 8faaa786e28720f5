package membership

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/kvregistry"
)

// atOnce is the number of members in one process that connect and join concurrently.
const atOnce = 64

// joinLimit is the average time per member that a large crowd may take to join.
const joinLimit = 60 * time.Millisecond

// member is one node, with its own connection and registry.
type member struct {
	id  string
	nc  *nats.Conn
	reg *kvregistry.Registry

	// alive counts the live members according to the events so far. heard receives a signal when it changes.
	alive atomic.Int64
	heard chan struct{}
}

// count updates m.alive from membership events.
func (m *member) count(events []kvregistry.Event) {
	for _, e := range events {
		switch e.Kind {
		case kvregistry.Joined:
			m.alive.Add(1)
		case kvregistry.Left, kvregistry.Lost:
			m.alive.Add(-1)
		}
	}
	select {
	case m.heard <- struct{}{}:
	default:
	}
}

// hears waits until the events add up to n live members.
func (m *member) hears(ctx context.Context, n int) error {
	for m.alive.Load() != int64(n) {
		select {
		case <-m.heard:
		case <-ctx.Done():
			return fmt.Errorf("%s counts %d members instead of %d: %w", m.id, m.alive.Load(), n, context.Cause(ctx))
		}
	}
	return nil
}

// crowd is a set of members in one process.
type crowd struct {
	cluster, url string
	// deaths records every lost member. It may be nil.
	deaths *deaths
	// ended is set during shutdown, when members may see each other as lost.
	ended atomic.Bool

	mu      sync.Mutex
	members []*member
}

// join adds members concurrently and returns once all have joined.
func (c *crowd) join(ctx context.Context, ids []string) error {
	ctx, cancel := context.WithTimeout(ctx, max(limit, time.Duration(len(ids))*joinLimit))
	defer cancel()
	// The first failure cancels the other joins.
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var (
		wg    sync.WaitGroup
		place = make(chan struct{}, atOnce)
	)
	for _, id := range ids {
		place <- struct{}{}
		wg.Go(func() {
			defer func() { <-place }()
			if _, err := c.add(ctx, c.url, id); err != nil {
				fail(err)
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// add connects one member to url and joins it to the cluster.
func (c *crowd) add(ctx context.Context, url, id string) (*member, error) {
	m, err := c.dial(ctx, url, id)
	if err != nil {
		return nil, err
	}
	if err := m.reg.Join(ctx); err != nil {
		return nil, fmt.Errorf("%s: %w", id, err)
	}
	return m, nil
}

// dial connects one member without joining.
func (c *crowd) dial(ctx context.Context, url, id string) (*member, error) {
	nc, err := natsconn.Connect(ctx, url, nats.Name(id))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", id, err)
	}
	m := &member{id: id, nc: nc, heard: make(chan struct{}, 1)}
	cfg := kvregistry.Config{Cluster: c.cluster, Node: id, Changed: func(_ kvregistry.View, events []kvregistry.Event) {
		c.changed(id, events)
		m.count(events)
	}}
	if m.reg, err = kvregistry.New(nc, cfg); err != nil {
		nc.Close()
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = append(c.members, m)
	return m, nil
}

func (c *crowd) changed(by string, events []kvregistry.Event) {
	if c.deaths == nil || c.ended.Load() {
		return
	}
	for _, e := range events {
		if e.Kind == kvregistry.Lost {
			c.deaths.told(by, e.Member.ID, fmt.Sprintf("%s/%d", e.Member.ID, e.Member.Incarnation), string(e.Member.Reason))
		}
	}
}

// all returns the members.
func (c *crowd) all() []*member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

// watch waits in the background until ok returns true for every member.
func (c *crowd) watch(ctx context.Context, ok func(m *member, v kvregistry.View) bool) *sighting {
	var watchers []func(context.Context) error
	for _, m := range c.all() {
		watchers = append(watchers, func(ctx context.Context) error {
			if err := m.reg.Wait(ctx, func(v kvregistry.View) bool { return ok(m, v) }); err != nil {
				return fmt.Errorf("%s: %w", m.id, err)
			}
			return nil
		})
	}
	return watchFor(ctx, watchers)
}

// see waits in the background until every member has a fresh view with n members. A view is read only once the member's
// events add up to n, because reading a thousand views after each change would dominate the measurement.
func (c *crowd) see(ctx context.Context, n int) *sighting {
	var watchers []func(context.Context) error
	for _, m := range c.all() {
		watchers = append(watchers, func(ctx context.Context) error {
			for {
				if err := m.hears(ctx, n); err != nil {
					return err
				}
				// The view is published after the events.
				all := false
				if err := m.reg.Wait(ctx, func(v kvregistry.View) bool {
					all = everybody(n)(m, v)
					return all || m.alive.Load() != int64(n)
				}); err != nil {
					return fmt.Errorf("%s: %w", m.id, err)
				}
				if all {
					return nil
				}
			}
		})
	}
	return watchFor(ctx, watchers)
}

// truth returns an error unless every view shows exactly the members of this crowd, in their current incarnations.
func (c *crowd) truth() error {
	c.mu.Lock()
	want := make(map[string]uint64, len(c.members))
	for _, m := range c.members {
		want[m.id] = m.reg.Self().Incarnation
	}
	c.mu.Unlock()
	for _, m := range c.all() {
		v := m.reg.View()
		if v.Stale {
			return fmt.Errorf("the view of %s is stale", m.id)
		}
		if len(v.Members) != len(want) {
			return fmt.Errorf("%s sees %d members instead of %d", m.id, len(v.Members), len(want))
		}
		for _, o := range v.Members {
			if want[o.ID] != o.Incarnation {
				return fmt.Errorf("%s sees %s in incarnation %d instead of %d", m.id, o.ID, o.Incarnation, want[o.ID])
			}
		}
	}
	return nil
}

// remove closes one member, which announces its departure, and then its connection.
func (c *crowd) remove(m *member) {
	c.mu.Lock()
	for i, o := range c.members {
		if o == m {
			c.members = append(c.members[:i], c.members[i+1:]...)
			break
		}
	}
	c.mu.Unlock()
	_ = m.reg.Close()
	m.nc.Close()
}

// close stops all members. It closes the connections first, because no member remains to be notified.
func (c *crowd) close() {
	c.ended.Store(true)
	c.mu.Lock()
	members := c.members
	c.members = nil
	c.mu.Unlock()
	var wg sync.WaitGroup
	for _, m := range members {
		m.nc.Close()
		wg.Go(func() { _ = m.reg.Close() })
	}
	wg.Wait()
}

// is reports whether the view shows the node alive, with an incarnation greater than after.
func is(v kvregistry.View, id string, after uint64) bool {
	m, ok := v.Member(id)
	return ok && m.State != kvregistry.Offline && m.Incarnation > after
}

// gone reports whether the view shows that the incarnation of the node has ended or was replaced.
func gone(v kvregistry.View, id string, incarnation uint64) bool {
	m, ok := v.Member(id)
	return ok && (m.Incarnation > incarnation || m.Incarnation == incarnation && m.State == kvregistry.Offline)
}
