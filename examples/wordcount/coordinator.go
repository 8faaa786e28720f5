package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

const (
	coordinatorID = "coordinator"
	senders       = 16 // number of concurrent sends
	dialLimit     = 5 * time.Second
	formLimit     = time.Minute
	cleanLimit    = 10 * time.Second
	arriveLimit   = 20 * time.Millisecond // time for a paused worker's last messages to arrive
	moveLimit     = 5 * time.Second       // time for a killed worker's tasks to fail over
)

// job holds the parameters of a run.
type job struct {
	cluster string
	files   []string
	workers int
	kill    int
	url     string // empty: start NATS in this process
	bar     progress
}

// result is the result of a run.
type result struct {
	tally    *tally
	seconds  float64
	lostSeen time.Duration // time from the kill until the workers were declared dead
}

// run counts the files with worker processes.
func (j *job) run(ctx context.Context) (res *result, err error) {
	dialing, cancel := context.WithTimeout(ctx, dialLimit)
	defer cancel()
	srv, err := embedded.DialOrStart(dialing, j.url, embedded.Config{Addr: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	defer srv.Close()
	if !srv.Embedded() {
		defer func() { err = errors.Join(err, j.clean(context.WithoutCancel(ctx), srv.Conn())) }()
	}

	t := newTally(len(j.files))
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: j.cluster, Node: coordinatorID})
	if err != nil {
		return nil, err
	}
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[taskBegun]) error {
		t.begun(m.Body, m.From, time.Now())
		return nil
	})
	cluster.Handle(node, func(ctx context.Context, m *cluster.Msg[taskCounted]) error {
		if m.Body.File == flush {
			select {
			case t.flushed <- struct{}{}:
			case <-ctx.Done():
			}
			return nil
		}
		if t.count(m.Body, m.From) {
			j.bar.step()
		}
		return nil
	})
	if err := node.Join(ctx); err != nil {
		return nil, err
	}
	defer node.Close()

	url := srv.ClientURL()
	if !srv.Embedded() {
		url = j.url
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	workers, err := j.startWorkers(url, fail)
	defer workers.stop()
	if err != nil {
		return nil, err
	}
	forming, cancel := context.WithTimeoutCause(ctx, formLimit, errors.New("the workers did not join in time"))
	defer cancel()
	if err := node.Wait(forming, func(v cluster.View) bool {
		return len(v.Handlers(countTask{}.Kind())) == j.workers
	}); err != nil {
		return nil, orCause(ctx, err)
	}

	start := time.Now()
	work, ctx := errgroup.WithContext(ctx)
	res = &result{tally: t}
	work.Go(func() error { return j.sendAll(ctx, node) })
	if j.kill > 0 {
		work.Go(func() (err error) {
			res.lostSeen, err = j.killSome(ctx, work, node, t, workers)
			return err
		})
	}
	work.Go(func() error {
		select {
		case <-t.done:
			return t.failed
		case <-node.Done():
			return node.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
	if err := work.Wait(); err != nil {
		return nil, orCause(ctx, err)
	}
	res.seconds = time.Since(start).Seconds()
	return res, nil
}

// orCause returns the cause of ctx if it is done, and otherwise err.
func orCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// sendAll sends one task per file to any worker.
func (j *job) sendAll(ctx context.Context, node *cluster.Node) error {
	sending, ctx := errgroup.WithContext(ctx)
	sending.SetLimit(senders)
	for i, path := range j.files {
		if ctx.Err() != nil {
			break
		}
		sending.Go(func() error {
			return node.Send(ctx, cluster.Any(), countTask{File: i, Path: path})
		})
	}
	return sending.Wait()
}

// killSome kills workers and returns how long the cluster took to declare them dead. It starts when a quarter of the
// files are counted, because catching a worker in the middle of a task can take several attempts.
func (j *job) killSome(ctx context.Context, work *errgroup.Group, node *cluster.Node, t *tally, workers *workers) (time.Duration, error) {
	select {
	case <-t.quarter:
	case <-t.done:
		return 0, nil // The run has failed.
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	victims := workers.ids[:j.kill]
	if err := j.pauseWhileBusy(ctx, node, t, workers, victims); err != nil {
		return 0, err
	}
	start := t.killed
	if err := workers.kill(victims); err != nil {
		return 0, err
	}
	work.Go(func() error {
		moving := time.NewTimer(moveLimit)
		defer moving.Stop()
		select {
		case <-moving.C:
			t.giveUp()
		case <-t.done:
		case <-ctx.Done():
		}
		return nil
	})
	err := node.Wait(ctx, func(v cluster.View) bool {
		for _, id := range victims {
			if m, _ := v.Member(id); m.State != cluster.Offline {
				return false
			}
		}
		return true
	})
	return time.Since(start), err
}

// pauseWhileBusy pauses the victims at a moment when each is running a task. Tasks take less than a millisecond, so it
// pauses the workers first, waits for their last results, and then checks whether they have unfinished tasks.
func (j *job) pauseWhileBusy(ctx context.Context, node *cluster.Node, t *tally, workers *workers, victims []string) error {
	poll := time.NewTicker(200 * time.Microsecond)
	defer poll.Stop()
	for {
		for t.idle(victims) {
			select {
			case <-poll.C:
			case <-t.done:
				return errors.New("no task was running when the worker was to be killed: use more files")
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if err := workers.freeze(victims, true); err != nil {
			return err
		}
		time.Sleep(arriveLimit)
		if err := node.Send(ctx, cluster.To(coordinatorID), taskCounted{File: flush}); err != nil {
			return err
		}
		select {
		case <-t.flushed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if t.orphan(victims, time.Now()) {
			return nil
		}
		if err := workers.freeze(victims, false); err != nil {
			return err
		}
	}
}

// clean deletes the streams of this run from a server that it did not start.
func (j *job) clean(ctx context.Context, nc *nats.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, cleanLimit)
	defer cancel()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	names := js.StreamNames(ctx)
	var ours []string
	for name := range names.Name() {
		if strings.Contains(name, j.cluster) {
			ours = append(ours, name)
		}
	}
	errs := []error{names.Err()}
	for _, name := range ours {
		errs = append(errs, js.DeleteStream(ctx, name))
	}
	return errors.Join(errs...)
}

// workers are the worker processes.
type workers struct {
	ids    []string
	procs  map[string]*exec.Cmd
	stdins []io.Closer
	wg     sync.WaitGroup

	mu     sync.Mutex
	killed map[string]bool // workers whose exit is expected
}

// startWorkers starts the worker processes. If one of them exits by itself, the run fails.
func (j *job) startWorkers(url string, fail context.CancelCauseFunc) (*workers, error) {
	w := &workers{procs: map[string]*exec.Cmd{}, killed: map[string]bool{}}
	self, err := os.Executable()
	if err != nil {
		return w, err
	}
	for i := range j.workers {
		id := fmt.Sprintf("worker-%d", i+1)
		cmd := exec.Command(self, "-worker", id, "-cluster", j.cluster)
		// The URL may contain a password, and other users can read command lines.
		cmd.Env = append(os.Environ(), workerURL+"="+url)
		var stderr bytes.Buffer // The coordinator reports its last line.
		cmd.Stderr = &stderr
		// A worker exits when its standard input is closed, which also happens if the coordinator is killed.
		stdin, err := cmd.StdinPipe()
		if err != nil {
			return w, err
		}
		if err := cmd.Start(); err != nil {
			return w, fmt.Errorf("start a worker: %w", err)
		}
		w.ids = append(w.ids, id)
		w.procs[id] = cmd
		w.stdins = append(w.stdins, stdin)
		w.wg.Go(func() {
			_ = cmd.Wait() // ProcessState holds the same error.
			if !w.expected(id) {
				fail(fmt.Errorf("%s exited: %v: %s", id, cmd.ProcessState, lastLine(stderr.String())))
			}
		})
	}
	return w, nil
}

// freeze pauses or resumes the given workers.
func (w *workers) freeze(ids []string, stop bool) error {
	for _, id := range ids {
		if err := freeze(w.procs[id].Process, stop); err != nil {
			return fmt.Errorf("stop %s: %w", id, err)
		}
	}
	return nil
}

// kill kills the given workers without failing the run.
func (w *workers) kill(ids []string) error {
	w.expect(ids)
	for _, id := range ids {
		if err := w.procs[id].Process.Kill(); err != nil {
			return fmt.Errorf("kill %s: %w", id, err)
		}
	}
	return nil
}

// stop asks the workers to exit, and kills those that are still running after 3 s.
func (w *workers) stop() {
	w.expect(w.ids)
	for _, stdin := range w.stdins {
		_ = stdin.Close()
	}
	force := time.AfterFunc(3*time.Second, func() {
		for _, cmd := range w.procs {
			_ = cmd.Process.Kill()
		}
	})
	defer force.Stop()
	w.wg.Wait()
}

func (w *workers) expect(ids []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		w.killed[id] = true
	}
}

func (w *workers) expected(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.killed[id]
}

func lastLine(s string) string {
	s = strings.TrimSpace(s)
	return s[strings.LastIndexByte(s, '\n')+1:]
}
