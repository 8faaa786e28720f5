package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natstest/testbed"
	results "github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// The events of a program never fill their stream. This file shrinks the stream once the program is over, and floods it.

var floodRules = []rule{
	{
		"full-stream-loses", eventsSource,
		"A full stream of events loses none that a running group has yet to handle, keeps their order, and refuses none.",
		(*checker).checkFlood,
	},
}

const (
	floodPublishers, floodEvents = 2, 45
	floodEventBytes              = 24 << 10 // About 40 of them fill the stream.
	floodDrain                   = 90 * second
)

type (
	drop struct {
		Publisher, N int
		Pad          string
	}
	// ripple is the event that the subscriber of a drop publishes.
	ripple struct{ Pad string }
)

func (drop) Kind() string   { return "flood.drop" }
func (ripple) Kind() string { return "flood.ripple" }

// flood is the result of program.FloodEvents. The numbers of the events are listed by publisher.
type flood struct {
	program.Op
	err error

	mu                sync.Mutex
	accepted, handled [floodPublishers][]int // handled has only first runs
	refusals          []error
}

// extras are nodes that the rest of the history does not know of.
type extras struct {
	world *world
	nodes []*cluster.Node
	links []*testbed.Link
}

func (x *extras) join(ctx context.Context, cfg cluster.Config, register func(*cluster.Node)) (*cluster.Node, error) {
	link := x.world.server.NewLink(cfg.Node)
	nc, err := cluster.Dial(ctx, "", nats.InProcessServer(link))
	if err != nil {
		return nil, err
	}

	cfg.Cluster = string(clusterName)
	node, err := cluster.New(nc, cfg)
	if err != nil {
		panic(err)
	}
	x.nodes = append(x.nodes, node)
	x.links = append(x.links, link)
	register(node)
	return node, node.Join(ctx)
}

func (x *extras) close() {
	x.world.server.ClearTraps()
	for _, node := range x.nodes {
		_ = node.Close() // Nothing depends on its outcome.
		node.Conn().Close()
	}
}

func (w *world) playFlood() {
	at := slices.IndexFunc(w.Ops, func(op program.Op) bool { return op.Do == program.FloodEvents })
	if at < 0 {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), 3*catchUpLimit)
	defer cancel()
	x := &extras{world: w}
	f := &flood{Op: w.Ops[at]}
	f.err = f.play(ctx, x)
	x.close()
	logf("flood: accepted %v, handled %v, refused %v, error: %v", f.accepted, f.handled, f.refusals, f.err)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.flood = f
}

func (f *flood) play(ctx context.Context, x *extras) error {
	limits := cluster.StreamLimits{MaxBytes: 1 << 20}
	for _, id := range []string{"levee-1", "levee-2"} {
		if _, err := x.join(ctx, cluster.Config{Node: id, Streams: map[string]cluster.StreamLimits{"events": limits}}, f.subscribe); err != nil {
			return err
		}
	}
	if _, err := x.nodes[0].Streams().ForceUpdate(ctx, "events", limits); err != nil {
		return err
	}

	var publishers []*cluster.Node
	for i := range floodPublishers {
		node, err := x.join(ctx, cluster.Config{Node: fmt.Sprint("spring-", i)}, func(*cluster.Node) {})
		if err != nil {
			return err
		}
		publishers = append(publishers, node)
	}

	var running sync.WaitGroup
	for i, node := range publishers {
		running.Go(func() { f.publish(ctx, node, i) })
	}
	sleep(f.After)
	err := f.strike(x)
	running.Wait()

	for end := now() + floodDrain; now() < end && f.countMissing() > 0; {
		sleep(second)
	}
	return err
}

func (f *flood) subscribe(node *cluster.Node) {
	cluster.Subscribe(node, "levee", func(ctx context.Context, m *cluster.Msg[drop]) error {
		sleep(f.For)
		if err := node.Publish(ctx, ripple{m.Body.Pad}); err != nil {
			return err
		}

		f.mu.Lock()
		defer f.mu.Unlock()
		if handled := &f.handled[m.Body.Publisher]; !slices.Contains(*handled, m.Body.N) {
			*handled = append(*handled, m.Body.N)
		}
		return nil
	})
}

// publish repeats each event until it is accepted, so that their order is known.
func (f *flood) publish(ctx context.Context, node *cluster.Node, publisher int) {
	pad := strings.Repeat("x", floodEventBytes)
	for n := 0; n < floodEvents && ctx.Err() == nil; {
		id := cluster.ID(fmt.Sprint(publisher, "-", n))
		err := node.Publish(ctx, drop{publisher, n, pad}, cluster.OrderingKey(fmt.Sprint(publisher)), id)
		err = results.Ignore(err, cluster.ErrDuplicate)

		f.mu.Lock()
		if err == nil {
			f.accepted[publisher] = append(f.accepted[publisher], n)
			n++
		} else {
			f.refusals = append(f.refusals, err)
		}
		f.mu.Unlock()

		if err != nil {
			sleep(second)
		}
	}
}

func (f *flood) strike(x *extras) error {
	w := x.world
	switch verb := program.Verb(f.Name); verb {
	case "":
	case program.Kill: // It has been the dispatcher.
		x.nodes[0].Conn().Close()
	case program.Trap:
		purges := matchPrefixes("$JS.API.STREAM.PURGE." + clusterName.Stream(wire.Events))
		w.server.SetTrap(testbed.Trap{Link: x.links[len(x.links)-1], Match: purges, Effect: trapEffects[program.LoseReply]})
	default:
		server := 1 + int(f.After/millisecond)%w.Servers
		if err := w.applyServerFault(program.Op{Do: verb, Server: server, For: second}); err != nil && verb != program.StepDown {
			return err // A server that leads nothing cannot step down.
		}
		w.awaitServer(server)
	}
	return nil
}

func (f *flood) countMissing() (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for publisher, accepted := range f.accepted {
		for _, event := range accepted {
			if !slices.Contains(f.handled[publisher], event) {
				n++
			}
		}
	}
	return n
}

func (k *checker) checkFlood() {
	f := k.flood
	if f == nil {
		return
	}
	if f.err != nil {
		k.failAs("/error", "the flood of events fails: %v", f.err)
		return
	}

	if missing := f.countMissing(); k.finds(missing > 0) {
		k.fail("%d accepted events of the flood never reach the running group", missing)
	}
	for publisher, handled := range f.handled {
		if k.finds(!slices.IsSorted(handled)) {
			k.failAs("/order", "the events of key %d are handled in the order %v", publisher, handled)
		}
	}

	// A group is stuck while it fails over without proof of exit, or while NATS holds an election.
	mayBeStuck := f.Name != "" && f.Name != string(program.Trap)
	for _, err := range f.refusals {
		if k.finds(!mayBeStuck && errors.Is(err, cluster.ErrFull)) {
			k.failAs("/refused", "an event is refused although no group is stuck: %v", err)
		}
	}
}
