package simulation

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing/synctest"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// A server rebuilds its deduplication IDs from the stored messages. That shows only if a handled message is sent again after a
// restart, which this file arranges once the program is over.

var windowRules = []rule{
	{
		"id-forgotten", "guarantees.md#sending",
		"An ID is deduplicated across a restart of NATS within the window.",
		(*checker).checkWindow,
	},
}

type webhook struct {
	Target   string
	IsRepeat bool
}

func (webhook) Kind() string { return "webhook" }

// windowRestart is the result of program.RestartInWindow.
type windowRestart struct {
	err     error
	repeats map[string]error // by target, the results of the sends that were within the window

	mu      sync.Mutex
	handled map[webhook]bool
}

func (w *world) restartInWindow() {
	at := slices.IndexFunc(w.Ops, func(op program.Op) bool { return op.Do == program.RestartInWindow })
	if at < 0 || !w.Disk {
		return
	}

	r := &windowRestart{repeats: map[string]error{}, handled: map[webhook]bool{}}
	r.err = w.repeatAroundRestart(w.Ops[at], r)
	logf("sends were repeated after a restart: %v, error: %v", r.repeats, r.err)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.windowRestart = r
}

func (w *world) repeatAroundRestart(op program.Op, r *windowRestart) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*catchUpLimit)
	defer cancel()
	x := &extras{world: w}
	defer x.close()
	node, err := x.join(ctx, cluster.Config{Node: "hook"}, func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[webhook]) error {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.handled[m.Body] = true
			return nil
		})
	})
	if err != nil {
		return err
	}

	targets := map[string]cluster.Target{"Any": cluster.Any(), "Key": cluster.Key("hook"), "To": cluster.To("hook"), "All": cluster.All()}
	names := slices.Sorted(maps.Keys(targets))
	sent := now()
	for _, name := range names {
		if err := node.Send(ctx, targets[name], webhook{Target: name}, cluster.ID("hook")); err != nil {
			return err
		}
	}
	sleep(op.For)

	synctest.Wait() // No file may change while it is copied.
	stop := w.server.Stop
	if op.Name == string(program.CrashServer) {
		stop = w.server.Crash
	}
	if err := errors.Join(stop(), w.server.Resume(ctx)); err != nil {
		return err
	}

	for _, name := range names {
		err := node.Send(ctx, targets[name], webhook{Target: name, IsRepeat: true}, cluster.ID("hook"))
		if now() < sent+2*minute {
			r.repeats[name] = err
		}
	}
	sleep(30 * second)
	return nil
}

func (k *checker) checkWindow() {
	r := k.windowRestart
	if r == nil {
		return
	}
	if r.err != nil {
		k.failAs("/error", "the restart within the window fails: %v", r.err)
	}

	// A send also returns nil if it cannot tell whether its own first attempt was the original, so the handler decides.
	for _, target := range slices.Sorted(maps.Keys(r.repeats)) {
		if k.finds(r.handled[webhook{target, true}]) {
			k.fail("a message to %s runs although it repeats an ID within the window: %v", target, r.repeats[target])
		}
	}
}
