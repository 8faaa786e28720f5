//go:build long

package jobs_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// workerEnv makes the test binary a worker.
const workerEnv = "CATGA_JOBS_WORKER"

// spec says what a worker is. It tells the world what it does by adding lines to the file World.
type spec struct{ ID, URL, World string }

type (
	checkout struct{ Order string }
	bought   struct{ Receipt, Parcel string }
)

func (checkout) Kind() string { return "checkout" }

// deed is a line of the world. A step that runs says so, and when it has returned, the handler says what it got.
type deed struct{ Job, Step, Got, Ran string }

func workerMain(text string) int {
	ctx := context.Background()
	err := func() error {
		var s spec
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			return err
		}
		world, err := os.OpenFile(s.World, os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		nc, err := cluster.Dial(ctx, s.URL)
		if err != nil {
			return err
		}
		n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: s.ID, Log: slog.New(slog.NewTextHandler(os.Stderr, nil))})
		if err != nil {
			return err
		}
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[checkout]) (bought, error) { return check(ctx, world, m.ID) },
			cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever, Min: 100 * time.Millisecond, Max: time.Second}), cluster.Concurrency(32))
		for err = n.Join(ctx); err != nil && !errors.Is(err, cluster.ErrClosed); err = n.Join(ctx) { // NATS may be away
			time.Sleep(100 * time.Millisecond) // Back off before the next attempt.
		}
		<-n.Done()
		return errors.Join(err, n.Err())
	}()
	fmt.Fprintln(os.Stderr, "the worker has ended:", err)
	return 1
}

// check charges a card, fails now and then, works for a while, and sends a parcel.
func check(ctx context.Context, world *os.File, job string) (b bought, err error) {
	say := func(d deed) error {
		d.Job = job
		line, _ := json.Marshal(d) // strings only
		_, err := world.Write(append(line, '\n'))
		return err
	}
	step := func(name string) (string, error) {
		got, err := jobs.Step(ctx, name, func(context.Context) (string, error) {
			number := rand.Text()
			return number, say(deed{Step: name, Ran: number})
		})
		if err == nil {
			err = say(deed{Step: name, Got: got})
		}
		return got, err
	}
	if b.Receipt, err = step("charge"); err != nil {
		return b, err
	}
	jobs.Progress(ctx, "charged")
	if mathrand.IntN(10) == 0 {
		return b, errors.New("the mail server is busy")
	}
	work := time.Duration(mathrand.IntN(300)) * time.Millisecond
	if mathrand.IntN(20) == 0 {
		work *= 10
	}
	select {
	case <-time.After(work):
	case <-ctx.Done():
		return b, context.Cause(ctx)
	}
	b.Parcel, err = step("ship")
	return b, err
}

// worker is a process that can be killed, suspended and started again.
type worker struct {
	spec spec
	log  *os.File
	cmd  *exec.Cmd
	done chan struct{}
}

func startWorker(t *testing.T, s spec) *worker {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), s.ID))
	if err != nil {
		t.Fatal(err)
	}
	w := &worker{spec: s, log: log}
	w.start(t)
	t.Cleanup(func() {
		w.kill()
		if text, err := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("log of %s: %v\n%s", s.ID, err, text[max(0, len(text)-10_000):])
		}
		_ = log.Close()
	})
	return w
}

func (w *worker) start(t *testing.T) {
	t.Helper()
	text, err := json.Marshal(w.spec)
	if err != nil {
		t.Fatal(err)
	}
	cmd, done := exec.Command(os.Args[0]), make(chan struct{})
	cmd.Env, cmd.Stderr = append(os.Environ(), workerEnv+"="+string(text)), w.log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(done)
		_ = cmd.Wait()
	}()
	w.cmd, w.done = cmd, done
}

func (w *worker) kill() {
	_ = w.cmd.Process.Kill()
	<-w.done
}
