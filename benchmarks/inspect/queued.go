package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	caseQueuedScan       = "queued-scan"
	caseQueuedThroughput = "queued-during-scan"

	queuedPageSize = 50
	queuedKeys     = 1000
	sendBatchSize  = 1000
)

type queuedCase struct {
	name   string
	filter cluster.QueuedFilter
}

func queuedPageCases() []queuedCase {
	return []queuedCase{
		{name: "queued-by-kind", filter: cluster.QueuedFilter{Kind: "newsletter"}},
		{name: "queued-by-keyed-kind", filter: cluster.QueuedFilter{Kind: "update"}},
		{name: "queued-by-delayed-kind", filter: cluster.QueuedFilter{Kind: "reminder"}},
		{name: "queued-by-lane", filter: cluster.QueuedFilter{Lane: "tenant-1"}},
		{name: "queued-by-state", filter: cluster.QueuedFilter{State: cluster.QueuedDelayed}},
		{name: "queued-by-rare-state", filter: cluster.QueuedFilter{State: cluster.QueuedRetrying}},
	}
}

// queuedPurgeCases match a quarter of the messages each.
func queuedPurgeCases() []queuedCase {
	return []queuedCase{
		{"queued-purge-kind", cluster.QueuedFilter{Kind: "newsletter"}},
		{"queued-purge-lane", cluster.QueuedFilter{Lane: "tenant-1"}},
		{"queued-purge-keyed", cluster.QueuedFilter{Kind: "update"}},
		{"queued-purge-delayed", cluster.QueuedFilter{Kind: "reminder"}},
	}
}

func queuedPart() part {
	p := part{run: runQueued}
	for _, c := range queuedPageCases() {
		p.cases = append(p.cases, c.name)
		p.targets = append(p.targets,
			bench.Target{Case: c.name, Says: "under 300 ms", Met: func(r bench.Result) bool { return r.Max < 300 }})
	}
	p.cases = append(p.cases, caseQueuedScan, caseQueuedThroughput)
	for _, c := range queuedPurgeCases() {
		p.cases = append(p.cases, c.name)
	}
	p.targets = append(p.targets, bench.Target{
		Case: caseQueuedThroughput, Says: "at least 0.8 of the throughput without a search",
		Met: func(r bench.Result) bool { return *r.Ratio >= 0.8 },
	})
	return p
}

// backlog is a message of one of the paused kinds, and ping is one that the handlers keep running.
type (
	backlog struct{ Name string }
	ping    struct{}
)

// Kind implements cluster.Message.
func (b backlog) Kind() string { return b.Name }

// Kind implements cluster.Message.
func (ping) Kind() string { return "ping" }

// runQueued stores a quarter of the messages each in a work queue, in keys, in a lane and for later.
func runQueued(ctx context.Context, t *trial) error {
	var pings atomic.Int64
	register := func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[ping]) error { pings.Add(1); return nil })
		ignore := func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) { return cluster.Raw{}, nil }
		for _, kind := range []string{"newsletter", "update", "reminder"} {
			n.HandleRaw(kind, ignore)
		}
		n.HandleRaw("import", ignore, cluster.PerLane(nil))
	}
	return t.withNode(ctx, register, func(n *cluster.Node) error {
		if err := fillQueues(ctx, n, t.size/4); err != nil {
			return err
		}
		for _, c := range queuedPageCases() {
			if err := t.measureQueuedPage(ctx, c); err != nil {
				return err
			}
		}
		return t.withNode(ctx, nil, func(observer *cluster.Node) error {
			err := t.measureQueuedScan(ctx, observer)
			if err == nil {
				err = t.measureQueuedThroughput(ctx, n, observer, &pings)
			}
			for _, c := range queuedPurgeCases() {
				if err == nil {
					err = t.measurePurge(ctx, observer, c)
				}
			}
			return err
		})
	})
}

func fillQueues(ctx context.Context, n *cluster.Node, each int) error {
	for _, kind := range []string{"newsletter", "update", "import"} {
		if err := n.PauseKind(ctx, kind); err != nil {
			return err
		}
	}
	// The first lane stays, so that no purge of the stream can pass it.
	err := errors.Join(sendMany(ctx, n, cluster.Lane("tenant-0"), backlog{"import"}, 1),
		sendMany(ctx, n, cluster.Lane("tenant-1"), backlog{"import"}, each),
		sendMany(ctx, n, cluster.Any(), backlog{"newsletter"}, each),
		sendMany(ctx, n, cluster.Any(), backlog{"reminder"}, each, cluster.After(24*time.Hour)))
	for key := 0; key < queuedKeys && err == nil; key++ {
		err = sendMany(ctx, n, cluster.Key(strconv.Itoa(key)), backlog{"update"}, (each+key)/queuedKeys)
	}
	return err
}

func sendMany(ctx context.Context, n *cluster.Node, to cluster.Target, m cluster.Message, count int, opts ...cluster.SendOption) error {
	for some := range slices.Chunk(slices.Repeat([]cluster.Message{m}, count), sendBatchSize) {
		if err := n.SendBatch(ctx, to, some, opts...); err != nil {
			return err
		}
	}
	return nil
}

// measureQueuedPage times a first page. Each sample has a new observer, as the catga command does.
func (t *trial) measureQueuedPage(ctx context.Context, c queuedCase) error {
	if !t.Wants(c.name) {
		return nil
	}
	var samples []float64
	var cpu time.Duration
	found := 0
	c.filter.Limit = queuedPageSize
	for range t.Rounds {
		err := t.withNode(ctx, nil, func(n *cluster.Node) error {
			cost, err := t.measure(func() error {
				begin := time.Now()
				found = 0
				for _, err := range n.Queued().Find(ctx, c.filter) {
					if found++; err != nil {
						return err
					}
				}
				samples = append(samples, time.Since(begin).Seconds()*1000)
				return nil
			})
			cpu = max(cpu, cost.CPU)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	if found == 0 && c.filter.State != cluster.QueuedRetrying {
		return fmt.Errorf("%s: found no message", c.name)
	}
	r := t.newResult(c.name, "ms", fmt.Sprintf("first page, with %d of %d queued messages; at most %d ms of CPU, servers included",
		found, t.size, cpu.Milliseconds()))
	r.LowerIsBetter = true
	t.out.Print(r.Of(samples))
	return nil
}

func unmatchedHeader() cluster.QueuedFilter {
	return cluster.QueuedFilter{Header: map[string]string{"Customer": "none"}}
}

func (t *trial) measureQueuedScan(ctx context.Context, n *cluster.Node) error {
	f, scanned := unmatchedHeader(), 0
	f.Progress = func(p cluster.QueuedProgress) { scanned = p.Scanned }
	return t.timeOnce(caseQueuedScan, func() (string, error) {
		_, err := n.Queued().Count(ctx, f)
		return fmt.Sprintf("a search by header through %d messages", scanned), err
	})
}

// measurePurge also times requests to JetStream during the purge, to show whether it stalls the server.
func (t *trial) measurePurge(ctx context.Context, n *cluster.Node, c queuedCase) error {
	return t.timeOnce(c.name, func() (string, error) {
		probing, stop := context.WithCancel(ctx)
		var probe sync.WaitGroup
		var slowest time.Duration
		probe.Go(func() {
			for more := true; more; more = natsio.Sleep(probing, 20*time.Millisecond) {
				begin := time.Now()
				_, _ = n.Streams().Get(probing, "work")
				slowest = max(slowest, time.Since(begin))
			}
		})
		dropped, err := n.Queued().DropAll(ctx, c.filter)
		stop()
		if probe.Wait(); err == nil && dropped != t.size/4 {
			err = fmt.Errorf("dropped %d messages, want %d", dropped, t.size/4)
		}
		return fmt.Sprintf("%d messages; other requests took at most %d ms", dropped, slowest.Milliseconds()), err
	})
}

// timeOnce prints how long do takes, with the note that it returns.
func (t *trial) timeOnce(name string, do func() (note string, err error)) error {
	if !t.Wants(name) {
		return nil
	}
	var note string
	var took time.Duration
	cost, err := t.measure(func() (err error) {
		begin := time.Now()
		note, err = do()
		took = time.Since(begin)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	r := t.newResult(name, "ms",
		fmt.Sprintf("%s; %d ms of CPU, servers included, and %d MB", note, cost.CPU.Milliseconds(), cost.Memory>>20))
	r.LowerIsBetter = true
	t.out.Print(r.Of([]float64{took.Seconds() * 1000}))
	return nil
}

func (t *trial) measureQueuedThroughput(ctx context.Context, worker, observer *cluster.Node, pings *atomic.Int64) error {
	if !t.Wants(caseQueuedThroughput) {
		return nil
	}
	count := t.size / 10
	r := t.newResult(caseQueuedThroughput, "msgs/s", "sent and handled while a search has to scan")
	return t.compareThroughput(ctx, r, count,
		func() error {
			want := pings.Load() + int64(count)
			err := sendMany(ctx, worker, cluster.Any(), ping{}, count)
			for err == nil && pings.Load() < want && natsio.Sleep(ctx, time.Millisecond) {
			}
			return cmp.Or(err, ctx.Err())
		},
		func(ctx context.Context) error {
			_, err := observer.Queued().Count(ctx, unmatchedHeader())
			return err
		})
}
