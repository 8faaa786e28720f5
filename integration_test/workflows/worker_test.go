//go:build long

package workflows_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	mathrand "math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// Every job returns its own ID. The worker of the release knows rows and echo.
type (
	approval struct{} // gets the ID from a signal
	family   struct{} // does the same, sleeps, and passes the ID through its children
	echo     struct{ Value string }
	rows     struct {
		Steps int
		Flaky bool
	}
)

func (approval) Kind() string { return "approval" }
func (family) Kind() string   { return "family" }
func (echo) Kind() string     { return "echo" }
func (rows) Kind() string     { return "rows" }

// worker appends a line to the ledger whenever a step executes or returns.
type worker struct {
	node   *cluster.Node
	ledger io.Writer
}

func runWorker(id, url, path string) {
	ctx := context.Background()
	ledger, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		log.Fatal(err)
	}
	nc, err := cluster.Dial(ctx, url)
	if err != nil {
		log.Fatal(err)
	}
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: id, Log: logger})
	if err != nil {
		log.Fatal(err)
	}
	w := worker{n, ledger}
	retry := cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever, Min: 20 * time.Millisecond, Max: 200 * time.Millisecond})
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[approval]) (string, error) { return w.awaitID(ctx, m.ID) }, retry)
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[echo]) (string, error) { return m.Body.Value, nil }, retry)
	jobs.Handle(n, w.handleFamily, retry)
	jobs.Handle(n, w.handleRows, retry)
	for n.Join(ctx) != nil {
		time.Sleep(100 * time.Millisecond) // NATS may be unavailable.
	}
	<-n.Done()
	log.Fatal(n.Err())
}

// runStep runs f as a step with a random result, and fails one execution in twenty.
func (w worker) runStep(ctx context.Context, job, name string, f func(context.Context) error) error {
	got, err := jobs.Step(ctx, name, func(ctx context.Context) (string, error) {
		if mathrand.IntN(20) == 0 {
			return "", errors.New("busy")
		}
		_, _ = fmt.Fprintln(w.ledger, "ran", job, name, "-")
		return strings.Repeat(rand.Text(), 20), f(ctx)
	})
	if err == nil {
		_, _ = fmt.Fprintln(w.ledger, "got", job, name, got[:26])
	}
	return err
}

func doNothing(context.Context) error { return nil }

func (w worker) awaitID(ctx context.Context, job string) (string, error) {
	if err := w.runStep(ctx, job, "before", doNothing); err != nil {
		return "", err
	}
	_ = w.node.Conn().Publish("running."+job, nil)
	value, err := jobs.AwaitSignal[string](ctx, "go", 24*time.Hour) // A missed signal outlasts the test.
	if err != nil {
		_, _ = fmt.Fprintln(w.ledger, "waited", job, "go", "-")
		return "", err
	}
	return value, w.runStep(ctx, job, "after", doNothing)
}

func (w worker) handleFamily(ctx context.Context, m *cluster.Msg[family]) (string, error) {
	value, err := w.awaitID(ctx, m.ID)
	if err != nil {
		return "", err
	}
	if err := jobs.Sleep(ctx, "pause", 100*time.Millisecond); err != nil {
		return "", err
	}
	children := []string{m.ID + "/0", m.ID + "/1", m.ID + "/2"}
	err = w.runStep(ctx, m.ID, "start", func(ctx context.Context) (err error) {
		for _, id := range children {
			err = errors.Join(err, jobs.Start(ctx, w.node, id, cluster.Any(), echo{value}))
		}
		return err
	})
	if err != nil {
		return "", err
	}
	if err := jobs.AwaitJobs(ctx, children...); err != nil {
		return "", err
	}
	return jobs.Result[string](ctx, w.node, children[0])
}

func (w worker) handleRows(ctx context.Context, m *cluster.Msg[rows]) (string, error) {
	for i := range m.Body.Steps {
		if err := w.runStep(ctx, m.ID, fmt.Sprint(i), doNothing); err != nil {
			return "", err
		}
	}
	return m.ID, nil
}
