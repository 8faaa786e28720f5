// Orders is a template for a service: an HTTP API whose orders survive the crash of any process and are handled
// sequentially for each customer. The business logic is in service.go. The same program runs in three setups:
//
//	go run ./examples/orders                  one process, which embeds NATS
//	CATGA_PEERS=a=host0:6222,b=…,c=… orders   several copies, of which those with these CATGA_NAMEs embed NATS
//	NATS_URL=nats://nats:4222 orders          any number of processes on an existing NATS
//
// To bring the data of one process to three machines, add CATGA_GROW=true. embedded.ConfigFromEnv lists all variables.
// With BACKUP_DIR, one of the processes writes a daily backup there. With CATGA_RESTORE_FROM set to the same directory, a
// shop that has lost all its disks restores the newest one.
//
// Then:
//
//	curl -X PUT localhost:8080/prices/tea -d 350
//	curl localhost:8080/orders -d '{"customer": "ann", "item": "tea"}'
//	curl localhost:8080/orders/<id>
//
// The dashboard is at http://localhost:8080/cluster/. Its actions require a login with the password in PASSWORD.
package main

import (
	"cmp"
	"context"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second Ctrl+C exits immediately.
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	if len(os.Args) == 3 && os.Args[1] == "probe" {
		return probe(ctx, os.Args[2])
	}

	cfg, err := embedded.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Log = slog.Default()
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg)
	if err != nil {
		return err
	}
	defer srv.Close()

	if !srv.Embedded() && os.Getenv("NATS_URL") == "" {
		cfg.Name = "" // A further copy comes and goes, and a named node would have to be retired.
	}
	name := cmp.Or(os.Getenv("NODE"), cfg.Name) // Without a name, the node is anonymous.
	s := &service{}
	s.node, err = cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: name, Ready: s.ready, Log: slog.Default()})
	if err != nil {
		return err
	}
	if err := s.open(ctx); err != nil {
		return err
	}
	if dir := os.Getenv("BACKUP_DIR"); dir != "" {
		if err := admin.BackupEvery(s.node, admin.BackupConfig{Dir: dir}); err != nil {
			return err
		}
	}
	cluster.Register(s.node, s)
	return s.node.Run(ctx, func(ctx context.Context) error {
		if err := s.node.Schedule(ctx, "report", "0 3 * * *", makeReport{}); err != nil {
			return err
		}
		addr := cmp.Or(os.Getenv("HTTP_ADDR"), "localhost:8080")
		log.Printf("open http://%s/cluster/", addr)
		work, ctx := errgroup.WithContext(ctx) // If either goroutine fails, the other is canceled.
		work.Go(func() error { return s.followPrices(ctx) })
		work.Go(func() error { return cluster.ListenAndServe(ctx, addr, s.routes(os.Getenv("PASSWORD"))) })
		return work.Wait()
	})
}
