package demo

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/catga/catga-go/cluster"
)

const (
	quiet       = 3 * time.Second  // before and after the kill, so that there is work to move
	finishLimit = 30 * time.Second // for what is on its way at the end
)

// Play does what a visitor would do in the browser: it kills a node, watches the others take over its work, and starts it
// again. It tells the story in a few lines, and returns how many messages were lost.
func (d *Demo) Play(ctx context.Context, out io.Writer, victim string) (lost int, err error) {
	say := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }
	say("%d nodes render 120 tiles per second. Each node is a process.", len(d.node.Members()))
	if err := pause(ctx, quiet); err != nil {
		return 0, err
	}
	if err := d.Kill(ctx, victim); err != nil {
		return 0, err
	}
	offline := func(v cluster.View) bool { m, _ := v.Member(victim); return m.State == cluster.Offline }
	if err := d.node.Wait(ctx, offline); err != nil {
		return 0, err
	}
	if err := pause(ctx, quiet); err != nil {
		return 0, err
	}
	s, err := d.State(ctx)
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
	say("%s is back.", victim)
	if err := pause(ctx, quiet); err != nil {
		return 0, err
	}
	return d.End(ctx, out), nil
}

// End lets the nodes finish what was sent, prints the ledger, and returns how many messages were lost.
func (d *Demo) End(ctx context.Context, out io.Writer) (lost int) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishLimit)
	defer cancel()
	l := d.Finish(ctx)
	_, _ = fmt.Fprintf(out, "Sent %d. Done %d. Lost %d.\n", l.Sent, l.Done, l.Lost)
	if l.Again > 0 {
		_, _ = fmt.Fprintf(out, "%d have run again, because a lost node had begun them.\n", l.Again)
	}
	if l.Open > 0 {
		_, _ = fmt.Fprintf(out, "%d were still on their way after %v.\n", l.Open, finishLimit)
	}
	return l.Lost + l.Open
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
