// Service uses the public API of the previous release, and reports everything that it observes. Its users send HTTP
// requests. The test sends commands to standard input, and reads events from standard output. Its argument is a spec in
// JSON, and NATS_URL and the CATGA_* variables have the rest of its configuration.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"net"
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

type spec struct {
	// IsCompared makes the service use the rarer features too, with every hook and watch. Otherwise, it has default settings.
	IsCompared bool
	// HasOldFeatures adds a cron job and a spread, which a deployment removes.
	HasOldFeatures bool
	Schedule       string // the spec of the schedule that the service declares, if any

	HTTPAddr    string // if the service has users
	NameServer  string // replaces those of the machine
	Certificate string // a file, if the service uses TLS
	Credentials string // a file, if it uses a JWT
}

type service struct {
	spec
	node      *cluster.Node
	accounts  *state.Store[int]
	devices   *presence.Directory[int] // has an entry for each running task
	sessions  *presence.Directory[string]
	inspector *dashboard.Inspector
	view      view
	resign    chan struct{}
	ownIDs    sync.Map // the IDs of the operations that this process has performed
}

func main() {
	s := &service{resign: make(chan struct{})}
	if err := json.Unmarshal([]byte(os.Args[1]), &s.spec); err != nil {
		log.Fatal(err)
	}
	if s.IsCompared {
		go reportStalls()
	}
	if err := s.run(); err != nil {
		log.Fatal(err)
	}
}

func (s *service) run() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	cfg, err := embedded.ConfigFromEnv()
	if err != nil {
		return err
	}
	server, err := s.connect(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { reportf("Close returned %v", server.Close()) }()
	go func() {
		for range server.Conn().StatusChanged(nats.RECONNECTING) {
			reportf("reconnecting")
		}
	}()

	if err := s.createNode(ctx, server.Conn(), cfg.Name); err != nil {
		return err
	}
	reportf("Run returned %v", s.node.Run(ctx, s.serve))
	if s.IsCompared {
		s.reportCounters()
	}
	return nil
}

func (s *service) connect(ctx context.Context, cfg embedded.Config) (*embedded.Server, error) {
	if s.NameServer != "" {
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", s.NameServer)
		}}
	}

	cfg.Log = slog.New(logReporter{})
	var opts []nats.Option
	if s.Certificate != "" {
		pair, err := tls.LoadX509KeyPair(s.Certificate, s.Certificate)
		if err != nil {
			return nil, err
		}
		authority := x509.NewCertPool()
		authority.AddCert(pair.Leaf)

		secure := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: authority, ClientCAs: authority}
		cfg.TLS = secure
		cfg.Cluster.TLS = secure
		opts = append(opts, nats.Secure(secure))
	}
	if s.Credentials != "" {
		opts = append(opts, nats.UserCredentials(s.Credentials))
		if cfg.Name != "" {
			opts = append(opts, nats.CustomInboxPrefix("_INBOX_"+cfg.Name))
		}
	}
	return embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg, opts...)
}

func (s *service) createNode(ctx context.Context, nc *nats.Conn, name string) (err error) {
	cfg := cluster.Config{Cluster: "shop", Node: name, Log: slog.New(logReporter{})}
	if s.IsCompared {
		cfg = withHooks(cfg)
		cfg.Lease = 25 * time.Second // No lease may expire in a slow election on a busy machine.
		cfg.MaxBytes = 64 << 20      // The default depends on the free space of the disk.
	}
	s.node, err = cluster.New(nc, cfg)
	if err != nil {
		return err
	}
	s.accounts, err = state.Open[int](ctx, s.node, "accounts")
	if err != nil {
		return err
	}

	s.registerHandlers()
	if s.IsCompared {
		s.registerRareHandlers()
		s.inspector = dashboard.Inspect(s.node)
		s.sessions = presence.New[string](s.node, "sessions")
		if _, err := s.sessions.Add(name, "online"); err != nil {
			return err
		}
	}
	return s.registerTasks()
}

func (s *service) serve(ctx context.Context) error {
	if s.HasOldFeatures {
		if err := s.node.Schedule(ctx, "old-report", s.Schedule, oldTick{}); err != nil {
			return err
		}
	}
	if s.Schedule != "" {
		if err := s.node.Schedule(ctx, "report", s.Schedule, tick{}); err != nil {
			return err
		}
	}

	go s.followTopic(ctx)
	if !s.IsCompared {
		return cluster.ListenAndServe(ctx, s.HTTPAddr, s.newMux())
	}

	go s.watchMembers(ctx)
	go s.watchLeader(ctx)
	go s.watchSessions(ctx)
	go s.watchAccounts(ctx)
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
