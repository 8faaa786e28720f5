package lanes

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	clusterName   = "bench"
	tallyInterval = 10 * time.Millisecond
)

// task is the benchmark's message. A task without Work is only counted.
type task struct {
	Work time.Duration `json:",omitzero"`
	Sent time.Time     `json:",omitzero"`
}

func (task) Kind() string { return "task" }

// unused is a kind that receives no messages.
type unused struct{}

func (unused) Kind() string { return "unused" }

// workerConfig configures a worker in a process of its own.
type workerConfig struct {
	URL, ID     string
	Concurrency int
	Rate        int
	// Lanes enables PerLane. A lane named c<n> has the concurrency n, and one named w<n> the weight n.
	Lanes bool
	// UnusedLanes adds a second kind that has lanes.
	UnusedLanes bool
}

// event is a report from a worker. All processes run on one machine, so their times are comparable.
type event struct {
	Run     *run          `json:",omitzero"`
	Counted int64         `json:",omitzero"` // tasks without Work so far
	CPU     time.Duration `json:",omitzero"` // of the process so far
}

// run is one handler run of a task with Work.
type run struct {
	Lane             string
	Sent, Start, End time.Time
}

var roleWorker = bench.AddRole("lanes-worker", runWorker)

// runWorker is the main function of a worker process. It runs until it is killed or its input is closed.
func runWorker(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var cfg workerConfig
	if err := in.Decode(&cfg); err != nil {
		return err
	}
	var mu sync.Mutex
	tell := func(e event) {
		e.CPU = bench.ProcessorTime()
		mu.Lock()
		defer mu.Unlock()
		_ = out.Encode(e) // If the event is lost, the parent times out.
	}
	nc, err := cluster.Dial(ctx, cfg.URL)
	if err != nil {
		return err
	}
	defer nc.Close()
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: cfg.ID})
	if err != nil {
		return err
	}
	defer n.Close()
	opts := []cluster.HandleOption{cluster.Concurrency(cfg.Concurrency), cluster.RateLimit(cfg.Rate, time.Second)}
	if cfg.Lanes {
		opts = append(opts, cluster.PerLane(limitOf))
	}
	var counted atomic.Int64
	cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[task]) error {
		if m.Body.Work == 0 {
			counted.Add(1)
			return nil
		}
		start := time.Now()
		select {
		case <-time.After(m.Body.Work): // This stands for the work.
		case <-ctx.Done():
		}
		tell(event{Run: &run{m.Lane, m.Body.Sent, start, time.Now()}})
		return nil
	}, opts...)
	if cfg.UnusedLanes {
		cluster.Handle(n, func(context.Context, *cluster.Msg[unused]) error { return nil }, cluster.PerLane(nil))
	}
	if err := n.Join(ctx); err != nil {
		return fmt.Errorf("%s: %w", cfg.ID, err)
	}
	go func() { // It runs until the process exits.
		told := int64(0)
		for range time.Tick(tallyInterval) {
			if now := counted.Load(); now != told {
				told = now
				tell(event{Counted: now})
			}
		}
	}()
	return in.Decode(new(string))
}

func limitOf(lane string) (l cluster.LaneLimit) {
	if len(lane) > 1 && lane[0] == 'c' {
		_, _ = fmt.Sscan(lane[1:], &l.Concurrency)
	} else if len(lane) > 1 && lane[0] == 'w' {
		_, _ = fmt.Sscan(lane[1:], &l.Weight)
	}
	return l
}
