package main

import (
	"errors"
	"fmt"
	"io"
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

func newServe(t *target) *cobra.Command {
	var electionTimeout time.Duration
	verbose := false
	c := &cobra.Command{
		Use: "serve", Short: "Run a NATS server, standalone or clustered", Args: cobra.NoArgs,
		Long: `Runs a NATS server with JetStream until Ctrl-C or SIGTERM. Nodes connect to --addr.

With --peers, the server is one of three or five that replicate all data. A cluster of three tolerates one failure,
but all servers must be up for the first start. Use the same --peers, --secret and --cluster on every machine, and a
different --name on each. To turn a standalone server into a cluster, add --grow on all of them.

With --restore-from, servers that have no data restore the newest backup at that path before they accept clients.
Existing data is never replaced.

When a server crashes, writes to the streams that it led stall for one to two times --election-timeout. A new cluster
has 1.5s, and an existing one keeps its timeout. A server that pauses for longer than the timeout causes an election.

A server that other machines can reach needs --token, and in a cluster --secret. Both are sent in plain text, because
this command has no TLS. For TLS or per-user permissions, run nats-server or use package embedded in your own program.

Every flag can also be set with an environment variable, which keeps secrets out of the process list.`,
		Example: `  catga serve                                       # standalone, local clients only
  CATGA_TOKEN=... catga serve --addr :4222          # standalone, remote clients too
  CATGA_TOKEN=... CATGA_SECRET=... catga serve --name nats-1 --addr :4222 \
    --peers nats-1=host1:6222,nats-2=host2:6222,nats-3=host3:6222  # one of three`,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := rejectEmptyFlags(c.Flags(), "peers", "encryption-key", "operator-password"); err != nil {
				return err
			}
			if err := setFlagsFromEnv(c, "election-timeout", "verbose"); err != nil {
				return err
			}
			if electionTimeout != 0 {
				if err := failover.SetElectionTimeout(electionTimeout); err != nil {
					return fmt.Errorf("--election-timeout: %w", err)
				}
			}
			cfg, err := readServerConfig(c, t.cluster)
			if err != nil {
				return err
			}
			cfg.Log = newServerLogger(c.ErrOrStderr(), verbose)
			return runServer(c, cfg)
		},
	}
	f := c.Flags()
	f.String("addr", setting.DefaultServerAddr, "host:port for client connections")
	f.String("dir", setting.DefaultServerDir, `data directory; --dir="" keeps all data in memory`)
	f.String("name", "", "server name (default: random, saved in --dir)")
	f.String("token", "", "token that clients must present: nats://TOKEN@host:port")
	f.String("old-token", "", "the previous token, which clients may also present during a rotation")
	f.Bool("allow-anonymous", false, "admit other machines without a token, if the network authenticates them")
	f.String("encryption-key", "",
		"encrypt --dir with this key; without it, the data is unrecoverable")
	f.String("old-encryption-key", "", "the previous key, for the first start after a key rotation")
	f.String("monitor", "", "host:port for the unauthenticated NATS monitoring endpoints, such as /healthz")
	f.Duration("sync-every", 0,
		"fsync at this interval instead of before each ack: faster, but a power failure loses messages")
	f.String("max-store", "", "disk limit: an `int` in bytes, or a size such as 10GB (default: 75% of the free space)")
	f.String("accept-loss", "", "start without damaged data, once: the `code` from the error of the previous start")
	f.String("restore-from", "", "backup, or directory of backups, to restore if the cluster has no data; it can stay set")
	f.Var(new(peerList), "peers", "name=host:port or host:port of all three or five servers, or one DNS name for all")
	f.Int("servers", 0, "number of servers behind the one DNS name in --peers (default 3)")
	f.String("peer-addr", setting.DefaultPeerAddr, "host:port for connections from the other servers; a named entry in --peers replaces the default")
	f.String("secret", "", "shared secret with which the servers authenticate each other")
	f.String("operator-password", "", `password of the user "operator", who alone may then remove servers`)
	f.Bool("grow", false, "bring the data of a standalone server into the cluster; set it on all servers")
	f.DurationVar(&electionTimeout, "election-timeout", 0,
		"replace a silent leader after 1 to 2 times this, from 500ms to 4s (default: 1.5s for a new cluster)")
	f.BoolVar(&verbose, "verbose", false, "also log informational messages")
	f.VisitAll(func(f *pflag.Flag) { f.Usage += " ($" + envName(f.Name) + ")" })
	return c
}

// peerList is a repeatable flag. Unlike a StringSlice, it does not discard everything after the first line.
type peerList []string

func (l *peerList) String() string { return strings.Join(*l, ",") }
func (*peerList) Type() string     { return "stringSlice" }

func (l *peerList) Set(value string) error {
	*l = append(*l, value)
	return nil
}

// newServerLogger returns a logger for warnings. If verbose, it also shows the notices of nats-server, as INFO.
func newServerLogger(out io.Writer, verbose bool) *slog.Logger {
	if !verbose {
		return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	raiseLevel := func(_ []string, a slog.Attr) slog.Attr {
		if level, ok := a.Value.Any().(slog.Level); ok {
			return slog.Any(a.Key, max(level, slog.LevelInfo))
		}
		return a
	}
	return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelInfo - 1, ReplaceAttr: raiseLevel}))
}

// envName returns the name of the environment variable for a flag.
func envName(flag string) string {
	return "CATGA_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// setFlagsFromEnv sets flags from their environment variables, unless they were given on the command line.
func setFlagsFromEnv(c *cobra.Command, names ...string) error {
	for _, name := range names {
		f := c.Flags().Lookup(name)
		value := setting.Clean(os.Getenv(envName(name)))
		if value == "" || f.Changed {
			continue
		}
		if err := f.Value.Set(value); err != nil {
			return fmt.Errorf("%s is %q: %w", envName(name), value, err)
		}
	}
	return nil
}

// readServerConfig reads the configuration from the environment, with the flags of the command line as overrides.
func readServerConfig(c *cobra.Command, cluster string) (embedded.Config, error) {
	var overrides, flagNames []string
	if cluster != "" {
		overrides = append(overrides, envName("cluster")+"="+cluster)
	}
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Changed || f.Name == "verbose" || f.Name == "help" {
			return
		}
		overrides = append(overrides, envName(f.Name)+"="+f.Value.String())
		flagNames = append(flagNames, envName(f.Name), "--"+f.Name)
	})
	cfg, err := embedded.ConfigFromEnv(overrides...)
	if err != nil {
		return cfg, errors.New(strings.NewReplacer(flagNames...).Replace(err.Error()))
	}
	return cfg, nil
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
		{embedded.ErrDamaged, "see --restore-from and --accept-loss"},
		{embedded.ErrRestore, "set the path with --restore-from"},
		{embedded.ErrDirLocked, "set the directory with --dir"},
		{embedded.ErrDirMode, "see --dir, --name, --peers and --grow"},
	} {
		if errors.Is(err, a.is) {
			return fmt.Errorf("%w (%s)", err, a.flag)
		}
	}
	return err
}
