package workflows

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/workflows/workload"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

const (
	// setupGCPercent makes collections rare during the setup, which is not measured and has a small live heap.
	setupGCPercent = 1000
	// stallTimeout is how long the setup waits for the next timer.
	stallTimeout = time.Minute
)

// addSleepers starts the jobs from up to to, and waits until the server has stored all their timers.
func (t *trial) addSleepers(ctx context.Context, from, to int) error {
	defer debug.SetGCPercent(debug.SetGCPercent(setupGCPercent))
	err := workload.ForEach(to-from, concurrency, func(i int) error {
		return jobs.Start(ctx, t.node, fmt.Sprint("sleeper ", from+i), cluster.Any(), sleeper{})
	})
	if err != nil {
		return err
	}
	for stored, progressed := int64(0), time.Now(); stored < int64(to); {
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
		waits, err := t.node.Streams().Get(ctx, "waits")
		if waits.Messages > stored {
			stored, progressed = waits.Messages, time.Now()
		} else if time.Since(progressed) > stallTimeout {
			return errors.Join(fmt.Errorf("only %d of %d jobs have stored their timer", stored, to), err)
		}
	}
	return nil
}

// idleCost is what an idle cluster uses, and how long a job with one retry takes in it.
type idleCost struct{ megabytes, cpu, retry, serverMegabytes, serverCPU float64 }

// measureIdle puts the jobs from up to to to sleep, and measures the cluster afterwards.
func (t *trial) measureIdle(ctx context.Context, from, to int) (c idleCost, err error) {
	if err := t.addSleepers(ctx, from, to); err != nil {
		return c, err
	}
	if err := sleep(ctx, t.idle/2); err != nil { // Handled messages are purged, and idle goroutines exit.
		return c, err
	}
	server, err := t.cluster.Usage()
	cpu := bench.ProcessorTime()
	if err := errors.Join(err, sleep(ctx, t.idle)); err != nil {
		return c, err
	}
	c.cpu = toMillis(bench.ProcessorTime()-cpu) / t.idle.Seconds()
	serverAfter, err := t.cluster.Usage()
	c.serverMegabytes, c.serverCPU = float64(serverAfter.Memory)/1e6, toMillis(serverAfter.CPU-server.CPU)/t.idle.Seconds()
	var memory runtime.MemStats
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	runtime.ReadMemStats(&memory)
	begin := time.Now()
	err = errors.Join(err, t.runJob(ctx, flaky{}, 1))
	c.megabytes, c.retry = float64(memory.HeapAlloc+memory.StackInuse)/1e6, toMillis(time.Since(begin))
	return c, err
}

func (t *trial) measureSleeping(ctx context.Context) error {
	one, err := t.measureIdle(ctx, 0, 1) // The first job creates the stream of timers and its consumer.
	if err != nil {
		return err
	}
	all, err := t.measureIdle(ctx, 1, t.sleepers)
	if err != nil {
		return err
	}
	if j, err := jobs.Get(ctx, t.node, fmt.Sprint("sleeper ", t.sleepers-1)); err != nil || j.WaitsFor == "" || j.Error != "" {
		return errors.Join(fmt.Errorf("the last job is not asleep: %+v", j), err)
	}
	report := func(name, unit, note string, all, one float64) {
		t.print(name, unit, fmt.Sprintf("%d jobs sleep; %s", t.sleepers, note), []float64{all}, "one job", []float64{one})
	}
	report(resultMemory, "MB", fmt.Sprintf("heap and stacks of the node; servers %.0f MB, from %.0f", all.serverMegabytes,
		one.serverMegabytes), all.megabytes, one.megabytes)
	report(resultCPU, "ms/s", fmt.Sprintf("idle node; servers %.1f ms/s, from %.1f", all.serverCPU, one.serverCPU), all.cpu, one.cpu)
	report(resultRetry, "ms", "a job with one retry after 1 s", all.retry, one.retry)
	return nil
}
