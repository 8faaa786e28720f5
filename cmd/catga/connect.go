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

const connectLimit = 5 * time.Second

// target says which cluster a command is about.
type target struct {
	server, cluster string
	json            bool
}

func (t *target) flags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVar(&t.server, "server", "", "NATS URLs (default: $NATS_URL, the selected nats context, or 127.0.0.1:4222)")
	f.StringVar(&t.cluster, "cluster", "", "name of the cluster (default: $CATGA_CLUSTER, or the only one there is)")
	f.Func("output", "table or json (default table)", func(s string) error {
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
	ctx, cancel := context.WithTimeout(ctx, connectLimit)
	defer cancel()
	url := strings.TrimSpace(t.server)
	if url == "" {
		url = strings.TrimSpace(os.Getenv("NATS_URL"))
	}
	var nc *nats.Conn
	var err error
	if url == "" && hasContext() {
		nc, _, err = natscontext.Connect("", nats.Timeout(connectLimit), nats.MaxReconnects(-1))
	} else {
		nc, err = cluster.Dial(ctx, url, nats.Name("catga"))
	}
	if err != nil {
		return nil, &exitError{exitOffline, fmt.Errorf("%w (--server or NATS_URL chooses another one)", err)}
	}
	return nc, nil
}

// hasContext returns whether the nats command has a selected context.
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

// name returns the name of the cluster, or the only one there is.
func (t *target) name(ctx context.Context, nc *nats.Conn) (string, error) {
	for _, name := range []string{t.cluster, os.Getenv("CATGA_CLUSTER")} {
		if name = strings.TrimSpace(name); name != "" {
			return name, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, connectLimit)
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
		return "", &exitError{exitOffline, fmt.Errorf("list the clusters: %w: name one with --cluster", list.Err())}
	case len(names) == 0:
		return "", &exitError{exitOffline, fmt.Errorf("there is no cluster on %s: start a node, or choose another server with --server", nc.ConnectedUrlRedacted())}
	}
	return "", fmt.Errorf("there are several clusters: choose one with --cluster: %s", strings.Join(names, ", "))
}

// observe runs do with a node that sees the cluster without being a member.
func (t *target) observe(ctx context.Context, do func(*cluster.Node) error) error {
	nc, err := t.dial(ctx)
	if err != nil {
		return err
	}
	defer nc.Close()
	name, err := t.name(ctx, nc)
	if err != nil {
		return err
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: name, NoProvision: true})
	if err != nil {
		return err
	}
	defer func() { _ = n.Close() }()
	joining, cancel := context.WithTimeout(ctx, connectLimit)
	defer cancel()
	if err := n.Observe(joining); err != nil {
		if errors.Is(err, cluster.ErrMissing) {
			err = fmt.Errorf("there is no cluster %s: %w", name, err)
		}
		return &exitError{exitOffline, err}
	}
	return do(n)
}

// done tells what a command has done. For a script, the exit code does.
func (t *target) done(c *cobra.Command, format string, args ...any) error {
	if !t.json {
		newPrinter(c.OutOrStdout()).line(format, args...)
	}
	return nil
}

// inspect runs do with what the dashboard shows.
func (t *target) inspect(ctx context.Context, do func(*dashboard.Inspector) error) error {
	return t.observe(ctx, func(n *cluster.Node) error { return do(dashboard.Inspect(n)) })
}

// state runs do with the state of the cluster in words.
func (t *target) state(ctx context.Context, do func(*dashboard.State) error) error {
	return t.inspect(ctx, func(i *dashboard.Inspector) error {
		s, err := i.State(ctx)
		if err != nil {
			return &exitError{exitOffline, err}
		}
		s.Complete(0)
		return do(s)
	})
}
