//go:build long

package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

const users, workers = 8, 4

// Whatever fails, each job that was started ends, and a step that has returned is not repeated.
func TestJobsEndAndStepsAreNotRepeated(t *testing.T) {
	c := &natstest.Cluster{}
	if *servers == 1 {
		c.Servers = append(c.Servers, natstest.Start(t))
	} else {
		c = natstest.StartPartitionable(t, *servers)
	}
	world := filepath.Join(t.TempDir(), "world")
	if err := os.WriteFile(world, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var all []*worker
	for i := range workers {
		all = append(all, startWorker(t, spec{ID: fmt.Sprint("w", i), URL: c.URL(), World: world}))
	}
	ctx, cancel := context.WithTimeout(t.Context(), *lasts+4*time.Minute)
	defer cancel()
	n := join(ctx, t, c)

	var working sync.WaitGroup
	told := make([][]tale, users)
	end := time.Now().Add(*lasts)
	for i := range users {
		working.Go(func() {
			for j := 0; time.Now().Before(end); j++ {
				told[i] = append(told[i], use(ctx, t, n, fmt.Sprint("user ", i, ", job ", j)))
			}
		})
	}
	fail(t, c, all, end)
	ended := time.Now()
	working.Wait()

	states, last := map[jobs.State]int{}, ended
	results := map[string]bought{}
	for _, tales := range told {
		for _, a := range tales {
			j, got := a.check(ctx, t, n)
			if states[j.State]++; j.Changed.After(last) {
				last = j.Changed
			}
			if j.State == jobs.Done {
				results[a.id] = got
			}
		}
	}
	t.Logf("%v; the last job has ended %v after the last fault", states, last.Sub(ended).Round(time.Millisecond))
	for l, err := range n.DeadLetters().List(ctx, "") {
		t.Errorf("a dead letter: %+v, %v", l, err)
	}
	steps, repeated := 0, 0
	for job, h := range read(t, world) {
		for step, ran := range h.ran {
			if steps++; ran > 1 {
				repeated++
			}
			if len(h.got[step]) > 1 {
				t.Errorf("%s: the step %s has returned %v", job, step, h.got[step])
			}
		}
		if r, ok := results[job]; ok && (!slices.Contains(h.got["charge"], r.Receipt) || !slices.Contains(h.got["ship"], r.Parcel)) {
			t.Errorf("%s: its steps have returned %v, and the job %v", job, h.got, r)
		}
		delete(results, job)
	}
	if len(results) > 0 {
		t.Errorf("nobody has done %v", results)
	}
	t.Logf("%d of %d steps ran again, because their process failed before the result was stored", repeated, steps)
}

// join makes the node of the users.
func join(ctx context.Context, t *testing.T, c *natstest.Cluster) *cluster.Node {
	t.Helper()
	nc, err := cluster.Dial(ctx, c.URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: "users"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := n.Join(ctx); err != nil {
		t.Fatal(err)
	}
	if err := n.Wait(ctx, func(v cluster.View) bool { return len(v.Handlers("checkout")) == workers }); err != nil {
		t.Fatal(err)
	}
	return n
}

// fail kills or suspends workers and servers, and partitions the servers, until the end.
func fail(t *testing.T, c *natstest.Cluster, all []*worker, end time.Time) {
	random := rand.New(rand.NewPCG(natstest.Seed(), 0))
	upTo := func(most time.Duration) { time.Sleep(time.Duration(random.Int64N(int64(most)))) } // Faults occur at random times.
	begin, kinds := time.Now(), 8
	if len(c.Servers) > 1 {
		kinds = 10
	}
	for upTo(2 * time.Second); time.Now().Before(end); upTo(4 * time.Second) {
		w, s := all[random.IntN(len(all))], c.Servers[random.IntN(len(c.Servers))]
		say := func(what string) { t.Logf("%5.1f s: %s", time.Since(begin).Seconds(), what) }
		switch random.IntN(kinds) {
		case 0, 1, 2:
			say("kill " + w.spec.ID)
			w.kill()
			upTo(2 * time.Second)
			w.start(t)
		case 3, 4:
			say("suspend " + w.spec.ID)
			if err := natstest.Pause(w.cmd.Process); err != nil {
				t.Error(err)
			}
			upTo(8 * time.Second)
			if err := natstest.Resume(w.cmd.Process); err != nil {
				t.Error(err)
			}
		case 5:
			say("kill NATS server " + s.Name())
			s.Kill()
			upTo(3 * time.Second)
			s.Restart(t)
		case 6:
			say("suspend NATS server " + s.Name())
			s.Pause()
			upTo(4 * time.Second)
			s.Resume()
		case 8, 9:
			say("partition NATS server " + s.Name())
			heal := c.Partition(s, random.IntN(2) == 0)
			upTo(15 * time.Second) // The other servers elect a leader after 4 to 9 s, and stale reads begin then.
			heal()
			s.WaitReady(t)
		case 7:
			say("kill all workers")
			for _, w := range all {
				w.kill()
			}
			for _, w := range all {
				w.start(t)
			}
		}
	}
}

// tale is what a user knows of a job.
type tale struct {
	id       string
	to       cluster.Target
	started  bool // for sure
	canceled bool // for sure
	tried    bool // to cancel it
	result   bought
}

// use starts a job, repeats that if it fails, and then cancels the job, waits for it or goes away.
func use(ctx context.Context, t *testing.T, n *cluster.Node, id string) tale {
	a := tale{id: id}
	to := cluster.Target(cluster.Any())
	if rand.IntN(3) == 0 {
		to = cluster.Key(fmt.Sprint("customer ", rand.IntN(20)))
	}
	a.to = to
	for range 10 {
		limited, cancel := context.WithTimeout(ctx, time.Duration(1+rand.IntN(5000))*time.Millisecond)
		err := jobs.Start(limited, n, id, to, checkout{id})
		cancel()
		if a.started = err == nil; a.started {
			break
		}
		if !errors.Is(err, cluster.ErrNotDelivered) && !errors.Is(err, cluster.ErrUnknown) {
			t.Errorf("%s: %v", id, err)
		}
	}
	time.Sleep(time.Duration(rand.IntN(100)) * time.Millisecond) // This spreads the calls over the life of a job.
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	switch rand.IntN(8) {
	case 0:
		err := jobs.Cancel(limited, n, id)
		a.canceled = err == nil
		a.tried = !errors.Is(err, jobs.ErrEnded) && !errors.Is(err, jobs.ErrNotFound)
	case 1, 2:
		if got, err := jobs.Result[bought](limited, n, id); err == nil {
			a.result = got
		} else if a.started && !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %v", id, err)
		}
	}
	return a
}

// check waits until the job has ended, and compares it with what its user knows.
func (a tale) check(ctx context.Context, t *testing.T, n *cluster.Node) (jobs.Job, bought) {
	t.Helper()
	// A Start that fails can leave a record without a message, which waits until Start is called again. A partition can
	// outlast all of a user's attempts.
	if !a.started {
		if _, err := jobs.Get(ctx, n, a.id); err == nil {
			if err := jobs.Start(ctx, n, a.id, a.to, checkout{a.id}); err != nil {
				t.Errorf("%s: %v", a.id, err)
			}
		}
	}
	got, err := jobs.Result[bought](ctx, n, a.id)
	if errors.Is(err, jobs.ErrNotFound) && !a.started {
		return jobs.Job{State: "refused"}, got
	}
	j, lost := jobs.Get(ctx, n, a.id)
	switch {
	case lost != nil || !j.State.Ended():
		natstest.Violationf(t, "%s: %v, %v, %+v", a.id, err, lost, j)
	case a.canceled && j.State != jobs.Canceled, !a.tried && j.State == jobs.Canceled, j.State == jobs.Failed:
		t.Errorf("%+v: %+v", a, j)
	case a.result != bought{} && a.result != got:
		t.Errorf("%+v: %+v", a, got)
	}
	return j, got
}
