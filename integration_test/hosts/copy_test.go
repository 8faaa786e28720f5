//go:build hosts && linux

package hosts

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// These are the entries of a loadedCopy. ID is the name of a lock, and Incarnation the value of the counter.
const (
	acquired what = "acquired"
	released what = "released"
	wrote    what = "wrote"
	read     what = "read" // Its time is the start of the read.
	obeyed   what = "obeyed"
)

const counterStore = "counts"

// loadedCopy is the program of TestElectionTimeoutUnderLoad. It runs a server and a node, or else several clients. Each node
// holds the lock of its own name and sends messages, and that of a server also increments and reads a shared counter.
type loadedCopy struct {
	ID, IP, Dir     string
	Servers         []string
	Clients         int
	ElectionTimeout time.Duration
	Work            time.Duration // for which a handler keeps the CPU busy
	SendEvery       time.Duration
}

func (c loadedCopy) listAddrs(port string) (addrs []string) {
	for _, ip := range c.Servers {
		addrs = append(addrs, ip+port)
	}
	return addrs
}

func (c loadedCopy) connect(ctx context.Context, log *slog.Logger) (*nats.Conn, error) {
	if c.Clients > 0 {
		return cluster.Dial(ctx, strings.Join(c.listAddrs(":4222"), ","))
	}
	srv, err := embedded.Start(ctx, embedded.Config{
		Name: c.ID, Dir: c.Dir, Addr: c.IP + ":4222", AllowAnonymous: true, Log: log,
		Cluster: embedded.Cluster{
			Name: clusterName, Secret: clusterName, Addr: c.IP + ":6222", Peers: c.listAddrs(":6222"), ElectionTimeout: c.ElectionTimeout,
		},
	})
	if err != nil {
		return nil, err
	}
	return srv.Conn(), nil
}

func (c loadedCopy) join(ctx context.Context, id string) (loadedNode, error) {
	ctx, cancel := context.WithTimeout(ctx, loadLimit)
	defer cancel()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	nc, err := c.connect(ctx, log)
	if err != nil {
		return loadedNode{}, err
	}
	node, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: id, Log: log})
	if err != nil {
		return loadedNode{}, err
	}
	n := loadedNode{node}
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[note]) error {
		for began := time.Now(); time.Since(began) < c.Work; {
			continue
		}
		n.report(entry{What: handled, ID: m.ID})
		return nil
	})
	return n, node.Join(ctx)
}

// runLoadedCopy releases nothing, because the test kills it.
func runLoadedCopy(c loadedCopy) (err error) {
	ctx := context.Background()
	var isSending atomic.Bool
	var n loadedNode
	for i := range max(c.Clients, 1) {
		id := c.ID
		if i < c.Clients-1 {
			id = fmt.Sprint(c.ID, "-", i)
		}
		if n, err = c.join(ctx, id); err != nil {
			return err
		}
		go n.holdLock(ctx, id)
		go n.sendNotes(ctx, c.SendEvery, &isSending)
	}
	store, err := state.Open[uint64](ctx, n.Node, counterStore)
	if err != nil {
		return err
	}
	if c.Clients == 0 {
		go n.incrementCounter(ctx, store)
		go n.readCounter(ctx, store)
	}
	for line := range natstest.Input() {
		switch order, argument, _ := strings.Cut(line, " "); order {
		case "send", "quiet":
			isSending.Store(order == "send")
		case "lock":
			go n.holdLock(ctx, argument)
		case "lead":
			n.leadStream(ctx, argument)
		}
		n.report(entry{What: obeyed})
	}
	return nil
}

type loadedNode struct{ *cluster.Node }

func (n loadedNode) report(e entry) {
	e.At, e.Node = time.Now(), n.ID()
	natstest.Report(e)
}

// holdLock returns when its first term has ended.
func (n loadedNode) holdLock(ctx context.Context, name string) {
	for hasHeld := false; !hasHeld; time.Sleep(time.Second) { // This paces the attempts.
		_ = n.Lock(ctx, name, func(ctx context.Context, _ cluster.Term) error {
			hasHeld = true
			n.report(entry{What: acquired, ID: name})
			<-ctx.Done()
			n.report(entry{What: released, ID: name, Text: context.Cause(ctx).Error()})
			return nil
		})
	}
}

func (n loadedNode) sendNotes(ctx context.Context, every time.Duration, isSending *atomic.Bool) {
	for now := range time.Tick(every) {
		if !isSending.Load() {
			continue
		}
		id := fmt.Sprint(n.ID(), "-", now.UnixNano())
		go func() {
			outcome := stored
			if n.Send(ctx, cluster.Any(), note{}, cluster.ID(id)) != nil {
				outcome = unclear
			}
			n.report(entry{What: outcome, ID: id})
		}()
	}
}

func (n loadedNode) incrementCounter(ctx context.Context, store *state.Store[uint64]) {
	for range time.Tick(200 * time.Millisecond) {
		var written uint64
		_, err := store.Update(ctx, "n", func(value *uint64) error {
			*value++
			written = *value
			return nil
		})
		if err == nil {
			n.report(entry{What: wrote, Incarnation: written})
		}
	}
}

func (n loadedNode) readCounter(ctx context.Context, store *state.Store[uint64]) {
	for range time.Tick(50 * time.Millisecond) {
		began := time.Now()
		if value, err := store.Get(ctx, "n"); err == nil {
			natstest.Report(entry{At: began, Node: n.ID(), What: read, Incarnation: value})
		}
	}
}

// leadStream returns once the node's server leads a stream.
func (n loadedNode) leadStream(ctx context.Context, name string) {
	js, _ := jetstream.New(n.Conn())      // It fails only for an invalid option.
	for ; ; time.Sleep(2 * time.Second) { // This paces the attempts.
		if s, err := js.Stream(ctx, name); err == nil && s.CachedInfo().Cluster.Leader == n.ID() {
			return
		}
		request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, n.ID())
		_, _ = n.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+name, request, time.Second) // The next round shows the result.
	}
}
