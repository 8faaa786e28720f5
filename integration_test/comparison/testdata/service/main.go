// Service uses the public API of the previous release, and reports everything that it observes. It reads commands from
// standard input, and writes events to standard output. NATS_URL and the CATGA_* variables configure it.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/presence"
	"github.com/catga/catga-go/state"
)

var scheduleSpec = flag.String("schedule", "", "the spec of the schedule that the service declares, if any")

type service struct {
	node      *cluster.Node
	accounts  *state.Store[int]
	sessions  *presence.Directory[string]
	inspector *dashboard.Inspector
	view      view
	resign    chan struct{}
	ownIDs    sync.Map // the IDs of the operations that this process has performed
}

func main() {
	flag.Parse()
	go reportStalls()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	cfg, err := embedded.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Log = slog.New(logReporter{})
	server, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg)
	if err != nil {
		return err
	}
	defer func() { reportf("Close returned %v", server.Close()) }()
	go func() {
		for range server.Conn().StatusChanged(nats.RECONNECTING) {
			reportf("reconnecting")
		}
	}()

	s, err := newService(ctx, server.Conn(), cfg.Name)
	if err != nil {
		return err
	}
	reportf("Run returned %v", s.node.Run(ctx, s.serve))
	s.reportCounters()
	return nil
}

func newService(ctx context.Context, nc *nats.Conn, name string) (*service, error) {
	node, err := cluster.New(nc, withHooks(cluster.Config{
		Cluster: "shop",
		Node:    name,
		Log:     slog.New(logReporter{}),
		Lease:   25 * time.Second, // No lease may expire in a slow election on a busy machine.
		// The default depends on the free space of the disk.
		MaxBytes: 64 << 20,
	}))
	if err != nil {
		return nil, err
	}

	s := &service{
		node:      node,
		sessions:  presence.New[string](node, "sessions"),
		inspector: dashboard.Inspect(node),
		resign:    make(chan struct{}),
	}
	s.accounts, err = state.Open[int](ctx, node, "accounts")
	if err != nil {
		return nil, err
	}
	if _, err := s.sessions.Add(name, "online"); err != nil {
		return nil, err
	}

	s.registerHandlers()
	cluster.Lead(node, election, s.lead)
	return s, cluster.Spread(node, spread, s.runTask).Set(taskKeys)
}

func (s *service) serve(ctx context.Context) error {
	if *scheduleSpec != "" {
		if err := s.node.Schedule(ctx, "report", *scheduleSpec, tick{}); err != nil {
			return err
		}
	}

	go s.watchMembers(ctx)
	go s.watchLeader(ctx)
	go s.watchSessions(ctx)
	go s.watchAccounts(ctx)
	go s.followTopic(ctx)
	go s.readCommands(ctx)
	<-ctx.Done()
	return nil
}

// readCommands runs commands concurrently, and answers each with a line that is not JSON.
func (s *service) readCommands(ctx context.Context) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() {
			ctx, cancel := context.WithTimeout(ctx, 150*time.Second)
			defer cancel()

			if err := s.runCommand(ctx, words[0], words[1:]); err != nil {
				log.Fatalf("%v: %v", words, err)
			}
			fmt.Println("done", words[0])
		}()
	}
}

func (s *service) runCommand(ctx context.Context, name string, args []string) error {
	switch name {
	case "perform":
		return s.perform(ctx, args[0], args[1:])
	case "settle":
		return poll(ctx, func() error { return s.checkView(args) })
	case "diagnose":
		return poll(ctx, func() error { return s.reportLastingFindings(ctx) })
	case "inspect":
		return poll(ctx, func() error { return s.reportInterimFindings(ctx) })
	case "count":
		s.reportCounters()
		return nil
	case "resign":
		select {
		case s.resign <- struct{}{}:
		default: // Another node leads.
		}
		return nil
	}
	return fmt.Errorf("unknown command %q", name)
}

// poll calls try until it succeeds, and returns its last error when ctx is done.
func poll(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}

		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}
