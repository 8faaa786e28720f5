package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/cobra"
	"github.com/synadia-io/orbit.go/natscontext"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/wire"
)

const connectTimeout = 5 * time.Second

// target holds the global flags, which select the cluster and the output format.
type target struct {
	server, cluster string
	json            bool
}

func (t *target) addFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVar(&t.server, "server", "", "NATS URLs (default: $NATS_URL, the selected nats context, or 127.0.0.1:4222)")
	f.StringVar(&t.cluster, "cluster", "", "cluster name (default: $CATGA_CLUSTER, or the only cluster on the server)")
	f.Func("output", "output `format`: table or json (default table)", func(s string) error {
		switch s {
		case "table":
			t.json = false
		case "json":
			t.json = true
		default:
			return errors.New("use table or json")
		}
		return nil
	})
	f.Lookup("output").Shorthand = "o"
}

// dial connects to NATS.
func (t *target) dial(ctx context.Context) (*nats.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	url := strings.TrimSpace(t.server)
	if url == "" {
		url = strings.TrimSpace(os.Getenv("NATS_URL"))
	}
	var nc *nats.Conn
	var err error
	if url == "" && hasContext() {
		nc, _, err = natscontext.Connect("", nats.Timeout(connectTimeout), nats.MaxReconnects(-1))
	} else {
		nc, err = cluster.Dial(ctx, url, nats.Name("catga"))
	}
	if err != nil {
		return nil, &exitError{exitOffline, fmt.Errorf("%w (use --server or NATS_URL to choose another server)", err)}
	}
	return nc, nil
}

// hasContext reports whether the nats command has a selected context.
func hasContext() bool {
	dir := os.Getenv("XDG_CONFIG_HOME")
	if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return false
		}
		dir = home + "/.config"
	}
	name, err := os.ReadFile(dir + "/nats/context.txt")
	return err == nil && strings.TrimSpace(string(name)) != ""
}

// resolveCluster returns the configured cluster name, or else the name of the only cluster on the server.
func (t *target) resolveCluster(ctx context.Context, nc *nats.Conn) (string, error) {
	for _, name := range []string{t.cluster, os.Getenv("CATGA_CLUSTER")} {
		if name = strings.TrimSpace(name); name != "" {
			return name, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	js, err := jetstream.New(nc)
	if err != nil {
		return "", err
	}
	var names []string
	list := js.StreamNames(ctx)
	for name := range list.Name() {
		if owner, l, ok := wire.ParseStream(name); ok && l.Stream == wire.Members {
			name := string(owner)
			names = append(names, name)
		}
	}
	slices.Sort(names)
	switch {
	case len(names) == 1:
		return names[0], nil
	case list.Err() != nil:
		return "", &exitError{exitOffline, fmt.Errorf("cannot list clusters: %w: specify one with --cluster", list.Err())}
	case len(names) == 0:
		return "", &exitError{exitOffline, fmt.Errorf(
			"there is no cluster on %s: start a node, or choose another server with --server",
			nc.ConnectedUrlRedacted())}
	}
	return "", fmt.Errorf("found several clusters; choose one with --cluster: %s", strings.Join(names, ", "))
}

// withObserver calls do with a node that observes the cluster without joining it.
func (t *target) withObserver(ctx context.Context, do func(*cluster.Node) error) error {
	nc, err := t.dial(ctx)
	if err != nil {
		return err
	}
	defer nc.Close()
	name, err := t.resolveCluster(ctx, nc)
	if err != nil {
		return err
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: name, NoProvision: true})
	if err != nil {
		return err
	}
	defer func() { _ = n.Close() }()
	joining, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if err := n.Observe(joining); err != nil {
		if errors.Is(err, cluster.ErrMissing) {
			err = fmt.Errorf("there is no cluster %s: %w", name, err)
		}
		return &exitError{exitOffline, err}
	}
	return do(n)
}

// printSuccess confirms that a command succeeded. With JSON output, only the exit code does.
func (t *target) printSuccess(c *cobra.Command, format string, args ...any) error {
	if !t.json {
		newPrinter(c.OutOrStdout()).printLine(format, args...)
	}
	return nil
}

// withInspector calls do with an Inspector for the cluster.
func (t *target) withInspector(ctx context.Context, do func(*dashboard.Inspector) error) error {
	return t.withObserver(ctx, func(n *cluster.Node) error { return do(dashboard.Inspect(n)) })
}

// withState calls do with the current state of the cluster, including totals and findings.
func (t *target) withState(ctx context.Context, do func(*dashboard.State) error) error {
	return t.withInspector(ctx, func(i *dashboard.Inspector) error {
		s, err := i.State(ctx)
		if err != nil {
			return &exitError{exitOffline, err}
		}
		s.Complete(0)
		return do(s)
	})
}
