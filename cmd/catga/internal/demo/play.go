package demo

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
)

const (
	stepInterval = 3 * time.Second  // between steps, so that there is work to fail over
	drainTimeout = 30 * time.Second // for draining the queue at the end
)

// Play runs the demo without a browser: it kills a node, waits for the failover and restarts the node. It prints the
// outcome and returns the number of lost messages.
func (d *Demo) Play(ctx context.Context, out io.Writer, victim string) (lost int, err error) {
	say := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }
	say("%d nodes render 120 tiles per second. Each node is a process.", len(d.node.Members()))
	if err := sleepContext(ctx, stepInterval); err != nil {
		return 0, err
	}
	if err := d.Kill(ctx, victim); err != nil {
		return 0, err
	}
	offline := func(v cluster.View) bool { m, _ := v.Member(victim); return m.State == cluster.Offline }
	if err := d.node.Wait(ctx, offline); err != nil {
		return 0, err
	}
	if err := sleepContext(ctx, stepInterval); err != nil {
		return 0, err
	}
	s, err := dashboard.Inspect(d.node).State(ctx)
	if err != nil {
		return 0, err
	}
	s.Complete(0)
	for _, f := range s.Findings {
		if f.Node == victim {
			say("%s (kill -9). %s", f.Title, f.Detail)
		}
	}
	if err := d.Start(ctx, victim); err != nil {
		return 0, err
	}
	say("%s has rejoined.", victim)
	if err := sleepContext(ctx, stepInterval); err != nil {
		return 0, err
	}
	return d.End(ctx, out), nil
}

// End drains the queue, prints the ledger and returns the number of lost messages.
func (d *Demo) End(ctx context.Context, out io.Writer) (lost int) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	l := d.Finish(ctx)
	_, _ = fmt.Fprintf(out, "Sent %d. Done %d. Lost %d.\n", l.Sent, l.Done, l.Lost)
	if l.Again > 0 {
		_, _ = fmt.Fprintf(out, "%d were redelivered because they were in flight on a node that died.\n", l.Again)
	}
	if l.Open > 0 {
		_, _ = fmt.Fprintf(out, "%d were still pending after %v.\n", l.Open, drainTimeout)
	}
	return l.Lost + l.Open
}

func sleepContext(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
