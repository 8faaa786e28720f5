package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
)

func newUI(t *target) *cobra.Command {
	addr := ""
	c := &cobra.Command{
		Use: "ui", Short: "Serve the dashboard locally and open it in the browser", Args: cobra.NoArgs,
		Long: `Serves the dashboard from this machine, without authentication. Anyone who can reach the address can read
message bodies and state values, manage jobs, queued messages, dead letters and consumer groups, pause kinds, change
streams, and retire nodes. On a loopback address, it answers only requests for localhost or an IP address.`,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := rejectEmptyFlags(c.Flags(), "addr"); err != nil { // an empty address means all interfaces
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				return serveDashboard(c.Context(), c, addr, n, allowAll())
			})
		},
	}
	c.Flags().StringVar(&addr, "addr", "127.0.0.1:0", "listen address of the dashboard")
	return c
}

// allowAll permits every action. Whoever runs this command can do the same with its NATS credentials.
func allowAll() dashboard.Config {
	return dashboard.Config{
		Authorize: func(*http.Request, dashboard.Action) error { return nil },
		Enable: []dashboard.Action{
			dashboard.Run, dashboard.Signal, dashboard.Discard, dashboard.Seek, dashboard.Configure, dashboard.Retire,
			dashboard.StateValues,
		},
	}
}

type dashboardServer struct {
	*http.Server
	url    string
	failed chan error
}

// startDashboard serves the dashboard in the background, and prints its URL.
func startDashboard(
	ctx context.Context, c *cobra.Command, addr string, n *cluster.Node, cfg dashboard.Config,
) (*dashboardServer, error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("serve the dashboard: %w: choose another address with --addr", err)
	}

	srv := &dashboardServer{
		Server: &http.Server{Handler: requireLocalHost(l.Addr(), dashboard.Handler(n, cfg)), ReadHeaderTimeout: 5 * time.Second},
		url:    "http://" + l.Addr().String() + "/",
		failed: make(chan error, 1),
	}
	go func() { srv.failed <- srv.Serve(l) }()
	fmt.Fprintln(c.OutOrStdout(), "The dashboard is at "+srv.url+". Press Ctrl-C to stop.")
	return srv, nil
}

// serveDashboard serves the dashboard, opens it in the browser, and returns when ctx is done.
func serveDashboard(ctx context.Context, c *cobra.Command, addr string, n *cluster.Node, cfg dashboard.Config) error {
	srv, err := startDashboard(ctx, c, addr, n, cfg)
	if err != nil {
		return err
	}

	if !hasBrowser() {
		fmt.Fprintln(c.OutOrStdout(), "No browser was found; open the URL manually.")
	} else if err := openBrowser(ctx, srv.url); err != nil {
		fmt.Fprintln(c.ErrOrStderr(), "Cannot start the browser ("+err.Error()+"); open the URL manually.")
	}
	select {
	case err := <-srv.failed:
		if !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve the dashboard: %w", err)
		}
	case <-ctx.Done():
	}
	return srv.Close()
}

// requireLocalHost protects a dashboard on loopback from DNS rebinding: a web page that points its own name to 127.0.0.1
// counts as the same origin in the browser, but its requests still have that name in the Host header.
func requireLocalHost(listening net.Addr, next http.Handler) http.Handler {
	if addr, ok := listening.(*net.TCPAddr); !ok || !addr.IP.IsLoopback() {
		return next
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		if _, err := netip.ParseAddr(host); err != nil && !strings.EqualFold(host, "localhost") {
			http.Error(w, "This dashboard listens on loopback, and answers only for localhost or an IP address. "+
				"Open it by one of those, or let your proxy send it as the Host header.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
