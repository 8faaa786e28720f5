package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing/synctest"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// nats-server forgets in a crash that it has overwritten a message. That shows only if the successor is gone by then, which
// the faults of a program rarely meet. This file arranges it once the program is over.

var revivalRules = []rule{
	{
		"gone-returns", "guarantees.md#crashes-of-nats",
		"Nothing that was gone returns after a crash of NATS: no released lock, no deleted key and no finished job.",
		(*checker).checkRevival,
	},
}

const (
	errandRetention = 2 * minute
	// revivalWatch is how long after the crash a revived job would have run again.
	revivalWatch = 70 * second
)

// revival is the result of program.CrashAll.
type revival struct {
	// gone lists what did not exist before the crash, and returned what of that existed at some time after it.
	gone, returned []string
	err            error
}

type errand struct{}

func (errand) Kind() string { return "errand" }

// witness is a member that lives through the crash. The rest of the history does not know of it.
type witness struct {
	node  *cluster.Node
	link  *testbed.Link
	store *state.Store[int]
	runs  atomic.Int64 // of the errands that it removes
}

func (w *world) crashAtRest() {
	at := slices.IndexFunc(w.Ops, func(op program.Op) bool { return op.Do == program.CrashAll })
	if at < 0 || !w.Disk {
		return
	}

	r := &revival{}
	r.err = w.crashAroundWitness(w.Ops[at], r)
	logf("all servers have crashed: %+v", *r)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.revival = r
}

func (w *world) crashAroundWitness(op program.Op, r *revival) error {
	ctx, cancel := context.WithTimeout(context.Background(), (errandRetention+revivalWatch).Std()+2*catchUpLimit)
	defer cancel()
	v, err := w.joinWitness(ctx)
	if v != nil {
		defer v.node.Conn().Close()
		defer v.node.Close()
	}
	if err != nil {
		return err
	}

	if err := w.removeThings(ctx, v, op); err != nil {
		return fmt.Errorf("before the crash: %w", err)
	}
	ids := slices.Concat(slices.Sorted(maps.Keys(w.copyHistory().final.jobs)), w.listStartedJobs(), []string{"expired", "deleted"})
	before, err := v.look(ctx, ids)
	if err != nil {
		return fmt.Errorf("before the crash: %w", err)
	}
	for _, thing := range slices.Sorted(maps.Keys(before)) {
		if !before[thing] {
			r.gone = append(r.gone, thing)
		}
	}
	runs := v.runs.Load()

	synctest.Wait() // No file may change while it is copied.
	if err := errors.Join(w.server.Crash(), w.server.Resume(ctx)); err != nil {
		return err
	}
	for _, pause := range []duration{0, revivalWatch} {
		sleep(pause)
		after, err := v.look(ctx, ids)
		if err != nil {
			return fmt.Errorf("after the crash: %w", err)
		}
		r.returned = append(r.returned, slices.DeleteFunc(slices.Clone(r.gone), func(thing string) bool { return !after[thing] })...)
	}
	if v.runs.Load() > runs {
		r.returned = append(r.returned, "the work of a finished job")
	}
	return nil
}

func (w *world) listStartedJobs() (ids []string) {
	for _, op := range w.Ops {
		if op.Do == program.Start {
			ids = append(ids, op.ID)
		}
	}
	return ids
}

func (w *world) joinWitness(ctx context.Context) (*witness, error) {
	v := &witness{link: w.server.NewLink("witness")}
	nc, err := cluster.Dial(ctx, "", nats.InProcessServer(v.link))
	if err != nil {
		return nil, err
	}
	v.node, err = cluster.New(nc, cluster.Config{Cluster: string(clusterName), Node: "witness"})
	if err != nil {
		panic(err)
	}

	jobs.Handle(v.node, func(_ context.Context, m *cluster.Msg[errand]) (int, error) {
		if m.ID == "expired" || m.ID == "deleted" {
			v.runs.Add(1)
		}
		return 0, nil
	}, jobs.Retention(errandRetention.Std()))
	if err := v.node.Join(ctx); err != nil {
		return v, err
	}
	v.store, err = state.Open[int](ctx, v.node, "revival")
	return v, err
}

// removeThings overwrites a lock, a key and two jobs, and removes them. Each bucket also gets an entry that stays, without
// which the server would drop the whole block, and a final write that outdates its index.
func (w *world) removeThings(ctx context.Context, v *witness, op program.Op) error {
	increment := func(key string, opts ...state.Option) error {
		_, err := v.store.Update(ctx, key, func(n *int) error { *n++; return nil }, opts...)
		return err
	}
	lock := func(name string) error {
		return v.node.Lock(ctx, name, func(context.Context, cluster.Term) error { return nil })
	}

	errs := []error{v.finishErrand(ctx, "expired"), jobs.Start(ctx, v.node, "kept", cluster.Any(), errand{}, cluster.After(hour.Std()))}
	if w.Does(program.Renew) {
		errs = append(errs, increment("kept"), increment("expired", state.TTL(hour.Std())), increment("expired", state.TTL(second.Std())))
	}
	sleep(errandRetention + 5*second)
	errs = append(errs, v.finishErrand(ctx, "deleted"), jobs.Delete(ctx, v.node, "deleted"))
	errs = append(errs, increment("kept"), increment("deleted"), increment("deleted"), v.store.Delete(ctx, "deleted"))

	deletions := matchPrefixes("$JS.API.STREAM.MSG.DELETE." + clusterName.Stream(wire.Locks))
	w.server.SetTrap(testbed.Trap{Link: v.link, Match: deletions, Effect: trapEffects[op.Effect]})
	errs = append(errs, lock("released"), lock("released"))
	w.server.ClearTraps()

	sleep(op.For)
	return errors.Join(append(errs, v.finishErrand(ctx, "last"), increment("kept"), lock("last"))...)
}

func (v *witness) finishErrand(ctx context.Context, id string) error {
	if err := jobs.Start(ctx, v.node, id, cluster.Any(), errand{}); err != nil {
		return err
	}
	_, err := jobs.Result[int](ctx, v.node, id)
	return err
}

// look reports for the lock, the key and some jobs whether they exist. It waits for the elections of the servers.
func (v *witness) look(ctx context.Context, jobIDs []string) (exists map[string]bool, err error) {
	for {
		exists, err = v.lookOnce(ctx, jobIDs)
		if err == nil || !natsio.Sleep(ctx, second.Std()) {
			return exists, err
		}
	}
}

func (v *witness) lookOnce(ctx context.Context, jobIDs []string) (map[string]bool, error) {
	holder, err := v.node.Holder(ctx, "released")
	if err != nil {
		return nil, err
	}
	values, err := v.store.All(ctx)
	if err != nil {
		return nil, err
	}
	exists := map[string]bool{"the released lock": holder.Node != "", "the deleted key": values["deleted"] > 0}
	exists["the expired key"] = values["expired"] > 0

	page, err := jobs.List(ctx, v.node, jobs.Filter{Limit: 1000})
	if err != nil {
		return nil, err
	}
	for _, id := range jobIDs {
		_, err := jobs.Get(ctx, v.node, id)
		if err != nil && !errors.Is(err, jobs.ErrNotFound) {
			return nil, err
		}
		exists["the job "+id] = err == nil || slices.ContainsFunc(page.Jobs, func(j jobs.Job) bool { return j.ID == id })
	}
	return exists, nil
}

func (k *checker) checkRevival() {
	r := k.revival
	if r == nil {
		return
	}
	if k.finds(r.err != nil) {
		k.failAs("/no-recovery", "the cluster does not get through a crash of all servers: %v", r.err)
	}
	for range r.gone {
		k.countCase()
	}
	if len(r.returned) > 0 {
		k.fail("a crash of all servers brings back %q", r.returned)
	}
}
