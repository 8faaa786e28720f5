// Command steps is a worker that uses only what the second release has of package jobs:
//
//	steps NODE URL LEDGER [ID=MESSAGE]...
//
// It starts the given jobs of the kind "rows", and appends a line to the file LEDGER whenever a step executes or returns.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	mathrand "math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// rows is a job with many steps. It can stop before the step StopAt in the way that Stop names.
type rows struct {
	Steps, StopAt int
	Stop          string
	Flaky         bool // whether one step in twenty fails
}

// echo is a job that returns its value.
type echo struct{ Value string }

func (rows) Kind() string { return "rows" }
func (echo) Kind() string { return "echo" }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	ledger, err := os.OpenFile(os.Args[3], os.O_APPEND|os.O_WRONLY|os.O_CREATE, 0o600)
	check(err)
	nc, err := cluster.Dial(ctx, os.Args[2])
	check(err)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: os.Args[1]})
	check(err)
	retry := cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever, Min: 20 * time.Millisecond, Max: 200 * time.Millisecond})
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[echo]) (string, error) { return m.Body.Value, nil }, retry)
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[rows]) (string, error) {
		for i := range m.Body.Steps {
			if i == m.Body.StopAt && m.Body.Stop != "" {
				fmt.Fprintln(ledger, "stopped", m.ID, i, "-")
				return "", stop(ctx, m.Body.Stop)
			}
			got, err := jobs.Step(ctx, fmt.Sprint(i), func(context.Context) (string, error) {
				if m.Body.Flaky && mathrand.IntN(20) == 0 {
					return "", errors.New("busy")
				}
				fmt.Fprintln(ledger, "ran", m.ID, i, "-")
				return strings.Repeat(rand.Text(), 20), nil
			})
			if err != nil {
				return "", err
			}
			fmt.Fprintln(ledger, "got", m.ID, i, got[:26])
		}
		return m.ID, nil
	}, retry)
	for n.Join(ctx) != nil { // NATS may be unavailable.
		time.Sleep(100 * time.Millisecond)
	}
	for _, arg := range os.Args[4:] {
		id, text, _ := strings.Cut(arg, "=")
		var m rows
		check(json.Unmarshal([]byte(text), &m))
		check(jobs.Start(ctx, n, id, cluster.Any(), m))
	}
	<-n.Done()
}

func stop(ctx context.Context, how string) error {
	switch how {
	case "hang":
		<-ctx.Done()
		return context.Cause(ctx)
	case "reject":
		return &cluster.HandlerError{Code: 409, Message: "rejected"}
	case "dead":
		return cluster.Permanent(errors.New("broken"))
	}
	return errors.New("not yet")
}
