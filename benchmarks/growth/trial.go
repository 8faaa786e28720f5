package growth

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"runtime/pprof"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

// A trial has three phases: setup, measurement and verification. The suite starts the first with a trialSpec and the
// others with proceed, and the client ends each one with a phaseReport.
type (
	trialSpec struct {
		Operation string
		Size      int
		URL       string
		Timeout   time.Duration
		Profile   string // file for a CPU profile of the measurement, or empty
		Command   string // path of the catga command, if the operation needs it
	}
	proceed     struct{}
	phaseReport struct {
		Sample sample // only after the measurement, and without the server's cost
		Err    string
	}
)

var roleClient = bench.AddRole("growth-client", runClient)

// trial is the client's side of one operation at one size. Its nodes and connections live until the process exits.
type trial struct {
	size    int
	url     string
	profile string
	command string
	in      *json.Decoder
	out     *json.Encoder

	mu         sync.Mutex
	conns      []*nats.Conn
	commandCPU time.Duration
}

func runClient(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var spec trialSpec
	if err := in.Decode(&spec); err != nil {
		return err
	}
	i := slices.IndexFunc(operations, func(op operation) bool { return op.name == spec.Operation })
	if i < 0 {
		return fmt.Errorf("unknown operation %q", spec.Operation)
	}
	ctx, cancel := context.WithTimeout(ctx, spec.Timeout)
	defer cancel()
	t := &trial{size: spec.Size, url: spec.URL, profile: spec.Profile, command: spec.Command, in: in, out: out}
	var report phaseReport
	if err := operations[i].run(ctx, t); err != nil {
		report.Err = fmt.Sprintf("%.500s", err)
	}
	return out.Encode(report)
}

// measure ends the setup and measures f. An operation calls it exactly once.
func (t *trial) measure(f func() error) error {
	if err := t.endPhase(sample{}); err != nil {
		return err
	}
	got, err := t.runMetered(f)
	if err != nil {
		return err
	}
	return t.endPhase(got)
}

func (t *trial) runMetered(f func() error) (sample, error) {
	if t.profile != "" {
		file, err := os.Create(t.profile)
		if err != nil {
			return sample{}, err
		}
		defer file.Close()
		if err := pprof.StartCPUProfile(file); err != nil {
			return sample{}, err
		}
		defer pprof.StopCPUProfile()
	}
	meter := bench.StartMeter()
	messagesBefore, bytesBefore := t.countTraffic()
	begin := time.Now()
	err := f()
	elapsed := time.Since(begin)
	messages, bytes := t.countTraffic()

	got := sample{Client: meter.Stop(), Messages: messages - messagesBefore, Bytes: bytes - bytesBefore, Elapsed: elapsed}
	got.Client.CPU += t.commandCPU
	return got, err
}

func (t *trial) endPhase(s sample) error {
	if err := t.out.Encode(phaseReport{Sample: s}); err != nil {
		return err
	}
	return t.in.Decode(&proceed{})
}

func (t *trial) countTraffic() (messages, bytes uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, nc := range t.conns {
		stats := nc.Stats()
		messages += stats.InMsgs + stats.OutMsgs
		bytes += stats.InBytes + stats.OutBytes
	}
	return messages, bytes
}

// newNode returns a node with a connection of its own.
func (t *trial) newNode(ctx context.Context, id string) (*cluster.Node, error) {
	nc, err := cluster.Dial(ctx, t.url)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	t.conns = append(t.conns, nc)
	t.mu.Unlock()
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})) // Each dead letter is a warning.
	return cluster.New(nc, cluster.Config{Cluster: "growth", Node: id, Log: log})
}

// join returns a new member. register adds its handlers and may be nil.
func (t *trial) join(ctx context.Context, id string, register func(*cluster.Node)) (*cluster.Node, error) {
	node, err := t.newNode(ctx, id)
	if err != nil {
		return nil, err
	}
	if register != nil {
		register(node)
	}
	return node, node.Join(ctx)
}

// joinMany returns count new members, once each of them sees all the others.
func (t *trial) joinMany(ctx context.Context, count int, register func(*cluster.Node)) ([]*cluster.Node, error) {
	nodes := make([]*cluster.Node, count)
	err := forEach(ctx, count, func(ctx context.Context, i int) (err error) {
		nodes[i], err = t.join(ctx, fmt.Sprint("node-", i), register)
		return err
	})
	if err != nil {
		return nil, err
	}
	return nodes, waitForMembers(ctx, nodes, count)
}

// observe returns a new node that is not a member.
func (t *trial) observe(ctx context.Context) (*cluster.Node, error) {
	node, err := t.newNode(ctx, "")
	if err != nil {
		return nil, err
	}
	return node, node.Observe(ctx)
}

// observeStoppedService returns an observer of a cluster whose only worker has left, so that messages form a backlog.
func (t *trial) observeStoppedService(ctx context.Context, register func(*cluster.Node)) (*cluster.Node, error) {
	worker, err := t.join(ctx, "node-0", register)
	if err != nil {
		return nil, err
	}
	if err := worker.Leave(ctx); err != nil {
		return nil, err
	}
	return t.observe(ctx)
}

// waitForMembers blocks until each of the nodes sees exactly count members.
func waitForMembers(ctx context.Context, nodes []*cluster.Node, count int) error {
	for _, node := range nodes {
		if err := node.Wait(ctx, func(v cluster.View) bool { return len(v.Members) == count }); err != nil {
			return fmt.Errorf("%s sees %d of %d members: %w", node.ID(), len(node.Members()), count, err)
		}
	}
	return nil
}
