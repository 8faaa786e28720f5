package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/failover"
	"github.com/catga/catga-go/internal/setting"
)

const defaultServers = "catga" // name of the NATS cluster if --cluster is not set

func newServe(t *target) *cobra.Command {
	var cfg embedded.Config
	var electionTimeout time.Duration
	verbose := false
	c := &cobra.Command{
		Use: "serve", Short: "Run a NATS server, standalone or clustered", Args: cobra.NoArgs,
		Long: `Runs a NATS server with JetStream until Ctrl-C or SIGTERM. Nodes connect to --addr.

With --peers, the server is one of three or five that replicate all data. A cluster of three tolerates one failure,
but all servers must be up for the first start. Use the same --peers, --secret and --cluster on every machine, and a
different --name on each.

When a server crashes, writes to the streams that it led stall for 4 to 9 s. With --election-timeout 500ms on all
servers they stall for about a second, but a server that pauses for longer than the timeout causes an election.

If other machines can reach the server, set --token and --secret. Both are sent in plain text, because this command
has no TLS. For TLS or per-user permissions, run nats-server or use package embedded in your own program.

Every flag can also be set with an environment variable, which keeps secrets out of the process list.`,
		Example: `  catga serve                                       # standalone, local clients only
  CATGA_TOKEN=... catga serve --addr :4222          # standalone, remote clients too
  CATGA_TOKEN=... CATGA_SECRET=... catga serve --name nats-1 --addr :4222 \
    --peers nats-1:6222,nats-2:6222,nats-3:6222     # one server of a cluster of three`,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := setFlagsFromEnv(c); err != nil {
				return err
			}
			warnAboutEmptySettings(c)
			if len(cfg.Cluster.Peers) > 0 {
				cfg.Cluster.Name = cmp.Or(t.cluster, setting.Clean(os.Getenv("CATGA_CLUSTER")), defaultServers)
			} else {
				cfg.Cluster = embedded.Cluster{}
			}
			if electionTimeout != 0 {
				if err := failover.SetElectionTimeout(electionTimeout); err != nil {
					return fmt.Errorf("--election-timeout: %w", err)
				}
			}
			level := slog.LevelWarn
			if verbose {
				level = slog.LevelInfo
			}
			cfg.Log = slog.New(slog.NewTextHandler(c.ErrOrStderr(), &slog.HandlerOptions{Level: level}))
			return runServer(c, cfg)
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.Addr, "addr", "127.0.0.1:4222", "host:port for client connections")
	f.StringVar(&cfg.Dir, "dir", "catga-data", `data directory; --dir="" keeps all data in memory`)
	f.StringVar(&cfg.Name, "name", "", "server name (default: random, saved in --dir)")
	f.StringVar(&cfg.Token, "token", "", "token that clients must present: nats://TOKEN@host:port")
	f.StringVar(&cfg.EncryptionKey, "encryption-key", "",
		"encrypt --dir with this key; without it, the data is unrecoverable")
	f.StringVar(&cfg.OldEncryptionKey, "old-encryption-key", "", "the previous key, for the first start after a key rotation")
	f.StringVar(&cfg.Monitor, "monitor", "", "host:port for the unauthenticated NATS monitoring endpoints, such as /healthz")
	f.DurationVar(&cfg.SyncEvery, "sync-every", 0,
		"fsync at this interval instead of before each ack: faster, but a power failure loses messages")
	f.Int64Var(&cfg.MaxStore, "max-store", 0, "disk limit in bytes (default: 75% of the free space)")
	f.StringSliceVar(&cfg.Cluster.Peers, "peers", nil, "host:port of all three or five servers, or one DNS name for all")
	f.StringVar(&cfg.Cluster.Addr, "peer-addr", ":6222", "host:port for connections from the other servers")
	f.StringVar(&cfg.Cluster.Secret, "secret", "", "shared secret with which the servers authenticate each other")
	f.DurationVar(&electionTimeout, "election-timeout", 0, fmt.Sprintf(
		"replace a silent leader after 1 to 2 times this; %v is recommended (default: 4 to 9 s)",
		failover.RecommendedElectionTimeout))
	f.BoolVar(&verbose, "verbose", false, "also log informational messages")
	f.VisitAll(func(f *pflag.Flag) { f.Usage += " ($" + envName(f.Name) + ")" })
	return c
}

// envName returns the name of the environment variable for a flag.
func envName(flag string) string {
	return "CATGA_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// setFlagsFromEnv sets the flags that were not given on the command line from their environment variables.
func setFlagsFromEnv(c *cobra.Command) error {
	var wrong []error
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		name := envName(f.Name)
		value := os.Getenv(name)
		clean := setting.Clean(value)
		if f.Value.Type() != "string" { // package embedded cleans strings itself, except secrets
			value = strings.Join(setting.List(clean), ",")
		}
		if clean != "" && !f.Changed {
			if err := f.Value.Set(value); err != nil {
				wrong = append(wrong, fmt.Errorf("%s is %q: %w", name, value, err))
			}
		}
	})
	return errors.Join(wrong...)
}

// warnAboutEmptySettings warns about settings that are present but empty, where that turns off a protection. It is
// not an error, because a deployment template may pass optional settings that way.
func warnAboutEmptySettings(c *cobra.Command) {
	for _, s := range []struct{ flag, effect string }{
		{"token", "clients are not authenticated"},
		{"secret", "other servers are not authenticated"},
		{"encryption-key", "the data is not encrypted"},
		{"peers", "the server runs standalone"},
	} {
		f := c.Flags().Lookup(s.flag)
		value, inEnv := os.LookupEnv(envName(s.flag))
		if f.Changed && (f.Value.String() == "" || f.Value.String() == "[]") || inEnv && !f.Changed && isBlank(value) {
			printWarning(c, "--%s ($%s) is empty, so %s", s.flag, envName(s.flag), s.effect)
		}
	}
}

// runServer runs a NATS server until the command's context is done.
func runServer(c *cobra.Command, cfg embedded.Config) error {
	ctx, p := c.Context(), newPrinter(c.OutOrStdout())
	if len(cfg.Cluster.Peers) > 0 {
		p.printLine("Waiting for the other servers: %s", strings.Join(cfg.Cluster.Peers, ", "))
	}
	srv, err := embedded.Start(ctx, cfg)
	if err != nil {
		if ctx.Err() != nil { // interrupted during startup
			return nil
		}
		return addFlagHint(err)
	}
	var answering sync.WaitGroup
	defer answering.Wait()
	defer srv.Close()
	if cfg.Cluster.OperatorPassword == "" { // Otherwise only the operator may remove servers.
		answering.Go(func() { _ = serveRemoveRequests(ctx, srv) }) // until srv is closed
	}
	p.printLine("%s is ready at %s.", srv.Name(), srv.ClientURL())
	if cfg.Dir == "" {
		p.printLine("%s", "Data is kept in memory and is lost when the server stops.")
	} else {
		p.printLine("Data is stored in %s.", cfg.Dir)
	}
	p.printLine("%s", "Press Ctrl-C to stop.")
	select {
	case <-ctx.Done():
		p.printLine("%s", "Shutting down…")
		return srv.Close()
	case <-srv.Done():
		return &exitError{exitOffline, srv.Err()}
	}
}

// addFlagHint appends the relevant flag to an error from embedded.Start.
func addFlagHint(err error) error {
	for _, a := range []struct {
		is   error
		flag string
	}{
		{embedded.ErrAddrInUse, "set the addresses with --addr, --peer-addr and --monitor"},
		{embedded.ErrDirUnusable, "set the directory with --dir"},
		{embedded.ErrDirLocked, "set the directory with --dir"},
		{embedded.ErrDirMode, "set the directory with --dir"},
	} {
		if errors.Is(err, a.is) {
			return fmt.Errorf("%w (%s)", err, a.flag)
		}
	}
	return err
}
