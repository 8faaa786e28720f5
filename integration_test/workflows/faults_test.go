//go:build long

package workflows_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
	"github.com/catga/catga-go/jobs"
)

// TestNoSignalIsMissedAndNoStepHasTwoResults relies only on what was sent, what the jobs returned, and the ledger.
func TestNoSignalIsMissedAndNoStepHasTwoResults(t *testing.T) {
	ns, ledger := startServers(t), filepath.Join(t.TempDir(), "ledger")
	check(t, os.WriteFile(ledger, nil, 0o600))
	n, err := cluster.New(natstest.Dial(t, ns.URL()), cluster.Config{Cluster: "shop"})
	check(t, err)
	check(t, n.Observe(t.Context()))
	defer n.Close()
	workers := startWorkers(t, ns.URL(), ledger)
	natstest.Eventually(t, "the workers have joined", func() bool { return len(n.Members()) == len(workers) })

	ctx, cancel := context.WithTimeout(t.Context(), 2**duration+4*time.Minute)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	count := int(duration.Seconds() * float64(*rate))
	clients.Go(func() {
		for i := 0; i < count && ctx.Err() == nil; i++ {
			clients.Go(func() { startAndSignal(ctx, t, n, i) })
			time.Sleep(time.Second / time.Duration(*rate)) // This paces the load.
		}
	})
	faults := injectFaults(t, ns, workers)
	clients.Wait()
	for i := range count {
		id := strconv.Itoa(i)
		got, err := jobs.Result[string](ctx, n, id)
		if j, _ := jobs.Get(t.Context(), n, id); got != id && string(j.Result) != strconv.Quote(id) {
			natstest.Violationf(t, "job %s returned %q (%v): %+v", id, got, err, j)
		}
	}
	t.Logf("%d jobs, faults %v, %s", count, faults, checkLedger(t, ledger))
}

// startServers starts servers that sync each write, so that killing one loses nothing that it has acknowledged.
func startServers(t *testing.T) *natstest.Cluster {
	synced := natstest.ConfigText("jetstream { max_file_store: 1TB, sync_interval: always }")
	if *servers == 1 {
		return &natstest.Cluster{Servers: []*natstest.Server{natstest.Start(t, synced)}}
	}
	return natstest.StartCluster(t, *servers, synced)
}

// process is a worker that can be killed and started again.
type process struct {
	command func() *exec.Cmd
	cmd     *exec.Cmd
}

func (p *process) start(t *testing.T) {
	p.cmd = p.command()
	p.cmd.Stderr = t.Output()
	natstest.EndWithTest(p.cmd)
	check(t, p.cmd.Start())
}

func (p *process) kill() { _, _ = p.cmd.Process.Kill(), p.cmd.Wait() }

func startWorkers(t *testing.T, url, ledger string) (all []*process) {
	for _, id := range []string{"w1", "w2", "w3"} {
		all = append(all, &process{command: func() *exec.Cmd { return natstest.Command(t.Context(), id, url, ledger) }})
	}
	if *release {
		program, err := releasetest.BuildProgram(t.TempDir(), releasetest.Previous, "", "../released/testdata/steps")
		check(t, err)
		all = append(all, &process{command: func() *exec.Cmd { return exec.CommandContext(t.Context(), program, "old", url, ledger) }})
	}
	for _, p := range all {
		p.start(t)
		t.Cleanup(p.kill)
	}
	return all
}

// injectFaults causes one fault after another for the duration of the test, and returns how many of each type.
func injectFaults(t *testing.T, ns *natstest.Cluster, workers []*process) map[string]int {
	random, faults := rand.New(rand.NewPCG(natstest.Seed(), 0)), map[string]int{}
	pause := func(limit time.Duration) {
		time.Sleep(time.Duration(random.Int64N(int64(limit)))) // A fault, and the gap after it, last for a random time.
	}
	end := time.Now().Add(*duration)
	for pause(time.Second); time.Now().Before(end); pause(2 * time.Second) {
		switch p, s, choice := workers[random.IntN(len(workers))], ns.Servers[random.IntN(len(ns.Servers))], random.IntN(10); {
		case choice < 5:
			faults["worker killed"]++
			p.kill()
			pause(time.Second)
			p.start(t)
		case choice < 8:
			faults["worker suspended"]++
			_ = natstest.Pause(p.cmd.Process) // The process may have exited because NATS was unavailable.
			pause(6 * time.Second)
			_ = natstest.Resume(p.cmd.Process)
		case choice < 9:
			faults["server killed"]++
			s.Restart(t)
		default:
			faults["server suspended"]++
			s.Pause()
			pause(5 * time.Second)
			s.Resume()
		}
	}
	return faults
}

// startAndSignal starts job i, and signals it at about the time when it begins to wait. It retries both after errors.
func startAndSignal(ctx context.Context, t *testing.T, n *cluster.Node, i int) {
	id, to, m := strconv.Itoa(i), cluster.Target(cluster.Any()), cluster.Message(approval{})
	switch {
	case i%30 == 0:
		m = rows{Steps: 60, Flaky: true}
	case i%10 == 0:
		m = family{}
	case i%10 == 1:
		to = cluster.Key(strconv.Itoa(i % 7))
	}
	running := make(chan *nats.Msg, 8)
	if sub, err := n.Conn().ChanSubscribe("running."+id, running); err == nil {
		defer func() { _ = sub.Unsubscribe() }()
	}
	for jobs.Start(ctx, n, id, to, m) != nil && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond) // NATS is unavailable.
	}
	if _, needsNoSignal := m.(rows); needsNoSignal {
		return
	}
	select {
	case <-running:
		time.Sleep(rand.N(40 * time.Millisecond)) // This spreads the signals over both sides of the race.
	case <-time.After(3 * time.Second):
	}
	for ctx.Err() == nil {
		err := jobs.Signal(ctx, n, id, "go", id)
		if err == nil {
			return
		}
		if errors.Is(err, jobs.ErrNotFound) || errors.Is(err, jobs.ErrEnded) || errors.Is(err, cluster.ErrDuplicate) {
			natstest.Violationf(t, "job %s refused its signal: %v", id, err)
			return
		}
		time.Sleep(100 * time.Millisecond) // NATS is unavailable.
	}
}

// checkLedger reports steps with two results, and returns a summary. A stalled node may execute a stored step again.
func checkLedger(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	check(t, err)
	results, waited := map[[2]string]string{}, map[string]bool{}
	signalFirst, repeated := 0, 0
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		step := [2]string{f[1], f[2]}
		switch first, stored := results[step]; {
		case f[0] == "waited":
			waited[f[1]] = true
		case f[0] == "ran" && stored:
			repeated++
			t.Log("a stored step was executed again:", step)
		case f[0] == "got" && stored && first != f[3]:
			natstest.Violationf(t, "step %v has two results", step)
		case f[0] == "got" && !stored:
			if results[step] = f[3]; f[2] == "after" && !waited[f[1]] {
				signalFirst++
			}
		}
	}
	return fmt.Sprintf("%d signals came first, %d jobs waited, %d steps, of which %d were executed again",
		signalFirst, len(waited), len(results), repeated)
}
