package conformance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/jobs"
)

// The positions of some steps in the list of cluster/leave.go, and its length.
const (
	stepStopIntake    = 2
	stepAwaitHandlers = 4
	stepConfirm       = 5
	leaveSteps        = 12
)

var allPaths = append(slices.Clone(paths), foreignPath)

// sleeper is a job that suspends after its first step.
type sleeper struct{}

// deploy is a node that leaves while its handlers are running, and the nodes that follow it.
type deploy struct {
	*stage
	paths  []path
	leaver *node
	log    natstest.Transcript
	// finishes holds a channel for each message of the leaver, which is closed when its handler may return.
	finishes map[string]chan struct{}
	reached  [leaveSteps]chan struct{}
	steps    int
	onStep   func(step int)
}

// newDeploy starts the leaver, with one running message on each path for each step in finishAt.
func newDeploy(s *stage, all []path, finishAt ...int) *deploy {
	d := &deploy{stage: s, paths: all, finishes: map[string]chan struct{}{}, onStep: func(int) {}}
	for step := range d.reached {
		d.reached[step] = make(chan struct{})
	}
	for _, p := range all {
		for _, step := range finishAt {
			d.finishes[fmt.Sprint(p.name, step)] = d.reached[step]
		}
	}

	d.sender = d.newMember("", s.config.Log)
	d.must(d.sender.Observe(d.ctx))
	d.recreateForeignStream()
	d.leaver = d.join(first, slog.New(slog.NewTextHandler(d, &slog.HandlerOptions{Level: slog.LevelDebug})))

	d.must(jobs.Start(d.ctx, d.client(), "asleep", cluster.Any(), task[sleeper]{Name: "asleep"}))
	for _, p := range all {
		for _, step := range finishAt {
			d.send(p, fmt.Sprint(p.name, step))
		}
	}
	if !waitFor(20*time.Second, func() bool { return len(d.runsOf()) == len(d.finishes)+1 }) {
		d.t.Fatalf("%d messages have started, want %d", len(d.runsOf()), len(d.finishes)+1)
	}
	pass(time.Second)
	return d
}

// Write receives the log of the leaver, which announces each step.
func (d *deploy) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "starting a step of Leave") {
		d.onStep(d.steps)
		close(d.reached[d.steps])
		d.steps++
	}
	return d.log.Write(line)
}

func (d *deploy) newMember(id string, log *slog.Logger) *node {
	nc, err := d.dial(d.ctx)
	d.must(err)

	cfg := d.config
	cfg.Node = id
	cfg.Log = log
	n := &node{kill: nc.Close}
	n.Node, err = cluster.New(nc, cfg)
	d.must(err)
	d.t.Cleanup(n.stop)
	return n
}

func (d *deploy) join(id string, log *slog.Logger) *node {
	n := d.newMember(id, log)
	handle := d.record(n, func(ctx context.Context, r *run) error {
		if finish := d.finishes[r.name]; finish != nil {
			select {
			case <-finish:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	})
	for _, p := range d.paths {
		p.register(n.Node, handle, nil)
	}
	jobs.Handle(n.Node, func(ctx context.Context, m *cluster.Msg[task[sleeper]]) (bool, error) {
		_, err := jobs.Step(ctx, "work", func(ctx context.Context) (bool, error) { return true, handle(ctx, m.Body.Name, m.Attempt) })
		if err != nil {
			return false, err
		}
		return true, jobs.Sleep(ctx, "rest", time.Hour)
	})

	d.must(n.Join(d.ctx))
	return n
}

func (d *deploy) addPeer() *node {
	n := d.join(second, d.config.Log)
	pass(2 * time.Second)
	return n
}

// leave begins a trouble when the leaver reaches a step. The trouble returns the function that ends it after some time.
func (d *deploy) leave(step int, deadline time.Duration, trouble func() (end func())) (took time.Duration, err error) {
	var ending sync.WaitGroup
	defer ending.Wait()
	d.onStep = func(reached int) {
		if reached == step {
			ending.Go(trouble())
		}
	}

	ctx, cancel := context.WithTimeout(d.ctx, deadline)
	defer cancel()
	began := time.Now()
	err = d.leaver.Leave(ctx)
	took = time.Since(began)
	d.leaver.stop()
	return took, err
}

// listRepeats restarts the leaver, and returns the messages that have run more than once.
func (d *deploy) listRepeats() (names []string) {
	d.join(first, d.config.Log)
	pass(20 * time.Second)

	for name := range d.finishes {
		if len(d.runsOf(name)) != 1 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (d *deploy) expectNoRepeats() {
	d.t.Helper()
	if names := d.listRepeats(); len(names) > 0 {
		d.t.Errorf("%v have run again, want one run of each message; the log of the leaver:\n%s", names, &d.log)
	}
}

func stall(link *testbed.Link, length time.Duration) func() func() {
	return func() func() {
		link.Freeze()
		return func() {
			pass(length)
			link.Heal()
		}
	}
}

// disconnect loses all frames for a moment, before the nodes notice that their connections are broken.
func disconnect(link *testbed.Link, length time.Duration) func() func() {
	return func() func() {
		link.Silence()
		return func() {
			pass(300 * time.Millisecond)
			link.Cut()
			pass(length)
			link.Heal()
		}
	}
}

// leaveAtStep expects that a trouble which ends by itself repeats nothing.
func leaveAtStep(s *stage, step int, hasPeer bool, trouble func() func()) {
	d := newDeploy(s, allPaths, 0, stepStopIntake, stepAwaitHandlers)
	if hasPeer {
		d.addPeer()
	}
	s.arrange()

	_, err := d.leave(step, 25*time.Second, trouble)
	hasNothingToWaitFor := step > stepConfirm && errors.Is(err, nats.ErrDisconnected)
	if !hasNothingToWaitFor && (err != nil || d.steps != leaveSteps) {
		s.t.Errorf("Leave() = %v after %d steps, want nil after %d; the log of the leaver:\n%s", err, d.steps, leaveSteps, &d.log)
	}
	d.expectNoRepeats()
}

func forEachStep(t *testing.T, trouble string, test func(t *testing.T, step int, hasPeer bool)) {
	for step := range leaveSteps {
		for _, hasPeer := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/step=%d/peer=%t", trouble, step, hasPeer), func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) { test(t, step, hasPeer) })
			})
		}
	}
}

func TestTroublesOfOneServerAtEachStepOfLeave(t *testing.T) {
	natstest.Simulated(t)

	forEachStep(t, "stall", func(t *testing.T, step int, hasPeer bool) {
		s, _ := newEmptyStandaloneStage(t, testbed.Config{})
		leaveAtStep(s, step, hasPeer, stall(s.link, 4*time.Second))
	})
	forEachStep(t, "reconnect", func(t *testing.T, step int, hasPeer bool) {
		s, _ := newEmptyStandaloneStage(t, testbed.Config{})
		leaveAtStep(s, step, hasPeer, disconnect(s.link, 3*time.Second))
	})
}

func TestTroublesOfThreeServersAtEachStepOfLeave(t *testing.T) {
	natstest.Simulated(t)

	forEachStep(t, "election", func(t *testing.T, step int, hasPeer bool) {
		s, servers := newEmptyClusterStage(t)
		s.arrange = func() { moveLeadersToFirstServer(s, servers) }
		leaveAtStep(s, step, hasPeer, func() func() {
			servers.Peer(1).Isolate()
			return func() {
				s.must(servers.Peer(1).Crash())
				servers.Peer(1).Heal()
				pass(troubleTime)
				s.must(servers.Resume(s.ctx))
			}
		})
	})
}

func TestTroublesOfOneServerThatOutlastLeave(t *testing.T) {
	natstest.Simulated(t)

	for _, p := range allPaths {
		t.Run(p.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				s, _ := newEmptyStandaloneStage(t, testbed.Config{})
				d := newDeploy(s, []path{p}, stepAwaitHandlers)
				d.addPeer()

				took, err := d.leave(stepAwaitHandlers, time.Minute, stall(s.link, 20*time.Second))
				if !strings.Contains(fmt.Sprint(err), "may be redelivered") || took < 12*time.Second || took > 17*time.Second {
					t.Errorf("Leave() = %v after %v, want a report of unconfirmed messages after 12 to 17 s", err, took)
				}
			})
		})
	}

	t.Run("nothing to confirm", func(t *testing.T) {
		natstest.Bubble(t, func(t *testing.T) {
			s, _ := newEmptyStandaloneStage(t, testbed.Config{})
			d := newDeploy(s, allPaths)
			for _, p := range allPaths {
				d.send(p, p.name)
			}
			d.addPeer()

			took, err := d.leave(0, time.Minute, disconnect(s.link, 20*time.Second))
			if !errors.Is(err, nats.ErrDisconnected) || took > 5*time.Second {
				t.Errorf("Leave() = %v after %v, want ErrDisconnected within 5 s", err, took)
			}
		})
	})

	t.Run("only the leaver is cut off", func(t *testing.T) {
		natstest.Bubble(t, func(t *testing.T) {
			s, server := newEmptyStandaloneStage(t, testbed.Config{})
			d := newDeploy(s, allPaths, stepAwaitHandlers)
			trouble := disconnect(s.link, 7*time.Second)
			s.link = server.NewLink("peer")
			d.addPeer()

			_, err := d.leave(stepAwaitHandlers, time.Minute, trouble)
			if names := d.listRepeats(); len(names) == 0 || !errors.Is(err, nats.ErrDisconnected) {
				t.Errorf("Leave() = %v, and %v have run again; want a failover and ErrDisconnected", err, names)
			}
		})
	})
}

func TestTroublesOfThreeServersOnlyWarnTheLastNode(t *testing.T) {
	natstest.Simulated(t)

	for _, deadline := range []time.Duration{8 * time.Second, time.Minute} {
		natstest.Bubble(t, func(t *testing.T) {
			s, servers := newEmptyClusterStage(t)
			s.link = servers.Peer(3).NewLink("embedded")
			s.urls = ""
			d := newDeploy(s, pathsNamed("Any", "Key", "Event"), stepAwaitHandlers)

			took, err := d.leave(stepAwaitHandlers, deadline, func() func() {
				servers.Peer(3).CutRoutes()
				return func() {}
			})
			if err != nil || took > 16*time.Second || !strings.Contains(d.log.String(), "acks: 1, outcomes: 0, checkpoints: 2") {
				t.Errorf("Leave() = %v after %v, want nil within 16 s, and a warning in:\n%s", err, took, &d.log)
			}
		})
	}
}

// A node that begins to leave just after it has taken over from another one has no successor itself.
func TestTroublesOfOneServerSpareNodesThatLeaveTogether(t *testing.T) {
	natstest.Simulated(t)

	for lag := time.Duration(0); lag < 40*time.Millisecond; lag += 3 * time.Millisecond {
		natstest.Bubble(t, func(t *testing.T) {
			s, _ := newEmptyStandaloneStage(t, testbed.Config{})
			d := newDeploy(s, allPaths, 0, stepAwaitHandlers)
			peer := d.addPeer()
			s.link.SetLatency(func() time.Duration { return time.Millisecond })

			var peerErr error
			took, err := d.leave(0, time.Minute, func() func() {
				return func() {
					pass(lag)
					peerErr = peer.Leave(s.ctx)
				}
			})
			if err != nil || peerErr != nil || took > 2*time.Second {
				t.Errorf("%v apart: Leave() = %v and %v after %v, want nil within 2 s", lag, err, peerErr, took)
			}
			d.expectNoRepeats()
		})
	}
}
