package workload

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// requestTimeout ends a measurement in which a workflow is stuck.
	requestTimeout = 5 * time.Minute
	// suspendTime lets the engine persist the wait of a workflow that has called MarkWaiting.
	suspendTime = 300 * time.Millisecond
	// signalGap lets the engine finish the previous workflow, so that each signal finds it idle.
	signalGap = 10 * time.Millisecond
)

// Config is the first message to a client process.
type Config struct {
	// Engine is "catga", "dbos" or "temporal".
	Engine string
	// URL is the address of the server, in the engine's own syntax.
	URL string
	// Tuned selects the tuned configuration instead of the defaults.
	Tuned bool
}

// Request asks a client process for one measurement.
type Request struct {
	// Workflows is the number of workflows to run.
	Workflows int
	// Sequential sends the signals one at a time and measures their latency.
	Sequential bool
}

// Reply is the answer to a Config or a Request.
type Reply struct {
	// Took is the time from the first start to the last result.
	Took time.Duration
	// Latencies are the times from sending a signal to the resumed workflow, if the request was sequential.
	Latencies []time.Duration
	Err       string
}

// Opener connects to an engine and starts its worker.
type Opener func(context.Context, Config, *Probe) (Engine, error)

// Serve is the main function of a client process. It reads a Config and then requests, and answers each with a Reply.
// It returns io.EOF when in is closed.
func Serve(ctx context.Context, in *json.Decoder, out *json.Encoder, open Opener) error {
	var cfg Config
	err := in.Decode(&cfg)
	if err != nil {
		return err
	}
	var c client
	if c.engine, err = open(ctx, cfg, &c.probe); err != nil {
		return out.Encode(Reply{Err: err.Error()})
	}
	defer c.engine.Close()
	for reply := (Reply{}); ; {
		if err := out.Encode(reply); err != nil {
			return err
		}
		var req Request
		if err := in.Decode(&req); err != nil {
			return err
		}
		if reply, err = c.measure(ctx, req); err != nil {
			reply.Err = err.Error()
		}
	}
}

type client struct {
	engine Engine
	probe  Probe
}

// measure sends no signal before all workflows have reached their wait. An earlier signal would let an engine skip the
// wait, which real workflows rarely can.
func (c *client) measure(ctx context.Context, req Request) (reply Reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer c.probe.runs.Clear()
	runs := make([]*run, req.Workflows)
	for i := range runs {
		r := &run{id: rand.Text(), value: rand.Text(), waiting: make(chan time.Time, 1), resumed: make(chan time.Time, 1)}
		c.probe.runs.Store(r.id, r)
		runs[i] = r
	}
	begin := time.Now()
	err = ForEach(len(runs), Clients, func(i int) (err error) {
		runs[i].result, err = c.engine.Start(ctx, runs[i].id)
		return err
	})
	if err != nil {
		return reply, fmt.Errorf("start: %w", err)
	}
	for _, r := range runs {
		if _, err := receiveTime(ctx, r.waiting); err != nil {
			return reply, fmt.Errorf("workflow %s has not reached its wait: %w", r.id, err)
		}
	}
	if req.Sequential {
		reply.Latencies, err = c.finishSequentially(ctx, runs)
	} else {
		err = c.finishConcurrently(ctx, runs)
	}
	reply.Took = time.Since(begin)
	return reply, err
}

func (c *client) finishConcurrently(ctx context.Context, runs []*run) error {
	err := ForEach(len(runs), Clients, func(i int) error { return c.engine.Signal(ctx, runs[i].id, runs[i].value) })
	if err != nil {
		return fmt.Errorf("signal: %w", err)
	}
	return ForEach(len(runs), Clients, func(i int) error { return runs[i].verifyResult(ctx) })
}

func (c *client) finishSequentially(ctx context.Context, runs []*run) (latencies []time.Duration, err error) {
	pause := suspendTime
	for _, r := range runs {
		if _, err := receiveTime(ctx, time.After(pause)); err != nil {
			return nil, err
		}
		sent := time.Now()
		if err := c.engine.Signal(ctx, r.id, r.value); err != nil {
			return nil, fmt.Errorf("signal: %w", err)
		}
		resumed, err := receiveTime(ctx, r.resumed)
		if err != nil {
			return nil, fmt.Errorf("workflow %s has not resumed: %w", r.id, err)
		}
		if err := r.verifyResult(ctx); err != nil {
			return nil, err
		}
		latencies, pause = append(latencies, resumed.Sub(sent)), signalGap
	}
	return latencies, nil
}

func (r *run) verifyResult(ctx context.Context) error {
	got, err := r.result(ctx)
	if err != nil {
		return fmt.Errorf("result of workflow %s: %w", r.id, err)
	}
	if want := r.id + " " + strings.Join(FirstSteps(), " ") + " " + r.value; got != want {
		return fmt.Errorf("a workflow returned %q instead of %q", got, want)
	}
	return nil
}

func receiveTime(ctx context.Context, c <-chan time.Time) (time.Time, error) {
	select {
	case t := <-c:
		return t, nil
	case <-ctx.Done():
		return time.Time{}, ctx.Err()
	}
}

// ForEach calls f for 0 to n-1 in the given number of goroutines. Each goroutine stops at its first error.
func ForEach(n, goroutines int, f func(i int) error) error {
	var next atomic.Int64
	var running sync.WaitGroup
	errs := make([]error, goroutines)
	for w := range errs {
		running.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && errs[w] == nil; i = int(next.Add(1)) - 1 {
				errs[w] = f(i)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}
