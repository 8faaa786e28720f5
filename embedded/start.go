package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/setting"
)

// Start starts a server and returns once JetStream accepts writes. ctx bounds only the startup, not the lifetime of the
// server. Without a deadline, Start waits indefinitely for the server to recover its directory and for its peers to
// come up.
//
// opts apply to the connections from [Server.Conn] and [Server.Dial]. Credentials and TLS settings among them are
// ignored, because in-process connections need neither.
//
// Start first verifies the files in Config.Dir. A clustered server replaces a damaged stream with a copy from its peers.
//
// The error wraps [ErrConfig], [ErrDirUnusable], [ErrDirLocked], [ErrDirMode], [ErrDamaged], [ErrRestore], [ErrAddrInUse],
// [ErrFailed] or [ErrNotReady], the last one together with the error of ctx if that is done. Recovery cannot be interrupted:
// if ctx is canceled while the server reads a large directory, the directory stays locked until it has finished.
func Start(ctx context.Context, cfg Config, opts ...nats.Option) (*Server, error) {
	s, err := startServer(ctx, cfg, opts)
	if err != nil {
		return nil, fmt.Errorf("embedded: start: %w", err)
	}
	return s, nil
}

func startServer(ctx context.Context, cfg Config, opts []nats.Option) (*Server, error) {
	set, err := cfg.validate()
	if err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, notReadyError(ctx, "the context was already done when Start was called")
	}
	if err := fillDir(ctx, set); err != nil {
		return nil, err
	}
	inst, err := startInstance(ctx, set)
	if err != nil {
		return nil, err
	}
	s := newServer(inst, "", withLogOption(cfg.Log, opts))
	s.conn, err = s.openConn(ctx, nil)
	if err != nil {
		return nil, errors.Join(explainConnectError(ctx, err), inst.stop())
	}
	if set.listen {
		_ = listClosedConnections(inst.srv, s.conn) // It fails only if the connection is closed.
	}
	inst.logStart()
	go s.run()
	return s, nil
}

// DialOrStart connects to the NATS servers at url, a comma-separated list. If url is empty, it calls [Start] instead,
// or fails if Config.Required is set. It logs a warning if no other process can connect to the server that it starts.
//
// With a URL, only the Log field of cfg is used. DialOrStart retries until ctx is done, or for 10 s if ctx has no
// deadline. The connection reconnects indefinitely, every 50 to 100 ms, and does not buffer messages while it is
// disconnected.
//
// The error is one of those of Start, or wraps nats.ErrNoServers and the error of ctx if no server responded in time.
// Permanent failures, such as nats.ErrAuthorization and TLS errors, are returned immediately.
func DialOrStart(ctx context.Context, url string, cfg Config, opts ...nats.Option) (*Server, error) {
	if setting.Clean(url) == "" {
		if cfg.Required {
			return nil, fmt.Errorf("embedded: start: %w: the URL of the NATS server is empty and Config.Required "+
				"is set: set the URL", ErrConfig)
		}
		if cfg.Addr == "" && !cfg.Cluster.isEnabled() {
			logOrStderr(cfg.Log).Warn("the URL of the NATS server is empty: "+
				"starting a private server that other processes cannot reach", "dir", cmp.Or(cfg.Dir, "none, in memory"))
		}
		return Start(ctx, cfg, opts...)
	}
	opts = withLogOption(cfg.Log, opts)
	nc, err := natsconn.Connect(ctx, url, opts...)
	if err != nil {
		return nil, fmt.Errorf("embedded: dial: %w", err)
	}
	s := newServer(nil, url, opts)
	s.conn = nc
	go s.run()
	return s, nil
}

// withLogOption prepends an option that logs connection events, so that opts can override it.
func withLogOption(log *slog.Logger, opts []nats.Option) []nats.Option {
	if log == nil {
		return opts
	}
	return slices.Concat([]nats.Option{natsconn.LogTo(log)}, opts)
}

// explainConnectError returns the error of Start for an in-process connection that has failed.
func explainConnectError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return notReadyError(ctx, "this process was not connected to the server yet")
	}
	return err
}

// notReadyError returns the error for a ctx that is done, with the reason why the server was not ready.
func notReadyError(ctx context.Context, missing string) error {
	return &detailedError{
		sentinel: ErrNotReady, causes: []error{ctx.Err(), context.Cause(ctx)},
		text: fmt.Sprintf("JetStream is not ready: %v: %s", context.Cause(ctx), missing),
	}
}
