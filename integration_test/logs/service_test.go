//go:build long

// Package logs_test checks that the level of a log line says whether somebody has to look at it.
package logs_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(func() {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
		if err := serve(ctx, log); err != nil {
			log.Error("the service failed", "err", err)
		}
	})
	natstest.Main(m)
}

type (
	work   struct{}
	report struct{}
	placed struct{}
	tick   struct{}
)

func (work) Kind() string   { return "work" }
func (report) Kind() string { return "report" }
func (placed) Kind() string { return "placed" }
func (tick) Kind() string   { return "tick" }

func ignore[T any](context.Context, *cluster.Msg[T]) error { return nil }

// serve is a service as the README shows it, which keeps every delivery path busy.
func serve(ctx context.Context, log *slog.Logger) error {
	cfg, err := embedded.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Log = log
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg)
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "logs", Node: cfg.Name, Log: log})
	if err != nil {
		return err
	}
	cluster.Handle(node, ignore[work])
	cluster.Handle(node, ignore[tick])
	cluster.Subscribe(node, "billing", ignore[placed])
	jobs.Handle(node, func(context.Context, *cluster.Msg[report]) (int, error) { return 1, nil })
	cluster.Lead(node, "leader", func(ctx context.Context, _ cluster.Term) error {
		<-ctx.Done()
		return ctx.Err()
	})
	tasks := cluster.Spread(node, "tasks", func(ctx context.Context, _ string, _ cluster.Term) error {
		<-ctx.Done()
		return ctx.Err()
	})
	if err := tasks.Set([]string{"a", "b", "c", "d", "e", "f"}); err != nil {
		return err
	}
	return node.Run(ctx, func(ctx context.Context) error {
		if err := node.Schedule(ctx, "tick", "@every 1s", tick{}); err != nil {
			return err
		}
		fmt.Println("ready")
		for natsio.Sleep(ctx, 100*time.Millisecond) {
			// Only the log matters here, so a send that the shutdown interrupts is no failure.
			_ = node.Send(ctx, cluster.Any(), work{})
			_ = node.Send(ctx, cluster.Key("k"), work{})
			_ = node.Send(ctx, cluster.All(), work{})
			_ = node.Publish(ctx, placed{})
			_ = jobs.Start(ctx, node, fmt.Sprint(node.ID(), time.Now().UnixNano()), cluster.Any(), report{})
		}
		return nil
	})
}
