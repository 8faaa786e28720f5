package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/filestore"
	"github.com/catga/catga-go/embedded/internal/process"
	"github.com/catga/catga-go/embedded/internal/routegate"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	// stopTimeout is how long Close waits for nats-server to shut down.
	stopTimeout = 10 * time.Second

	// abortTimeout is how long a failed Start waits for a server that is still recovering its directory.
	abortTimeout = 2 * time.Second
)

// instance is a running nats-server with its log and directory.
type instance struct {
	srv     *server.Server
	log     *serverLog
	dir     *dataDir // nil for an in-memory server
	url     string   // for clients; empty without a listener
	token   string
	tempDir string // of an in-memory server, until it has passed its health check
	logins

	set  settings
	base *server.Options // without users, so that SetUsers can add others

	store        *filestore.Store       // nil for a server that keeps no data of its own
	report       *filestore.Report      // of the check before the start; the copies leave it as they are repaired
	recovered    time.Time              // when a standalone server has started after a crash
	doubtedSince map[string]time.Time   // see hasDoubtLasted
	writeFailure atomic.Pointer[string] // why the server has stopped writing

	// These fields are set on a clustered server.
	identity   routegate.Identity // at the start
	gate       *routegate.Gate
	identified chan struct{} // closed when the identity of the cluster is known

	watchers     sync.WaitGroup
	stopWatchers context.CancelFunc

	startedEmpty bool            // The directory had no streams.
	started      chan struct{}   // closed when nats-server has recovered the directory
	stopped      context.Context // canceled when the server has stopped
	markStopped  context.CancelFunc
}

var _ natsio.SharedFate = (*instance)(nil)

func newInstance(ctx context.Context, set settings) *instance {
	i := &instance{
		set: set, token: set.Token, report: &filestore.Report{}, doubtedSince: map[string]time.Time{},
		started: make(chan struct{}), identified: make(chan struct{}), stopWatchers: func() {},
	}
	i.stopped, i.markStopped = context.WithCancel(context.WithoutCancel(ctx))
	return i
}

// startInstance starts a server and waits until JetStream accepts writes.
func startInstance(ctx context.Context, set settings) (*instance, error) {
	i, err := launchInstance(ctx, set)
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(i.tempDir)
	i.startWatchers()
	err = i.awaitReady(ctx, set)
	if restart, ok := errors.AsType[*restartError](err); ok {
		set.restart = *restart
		select {
		case err := <-i.beginStop():
			if err != nil {
				return nil, err
			}
			return startInstance(ctx, set)
		case <-ctx.Done():
			return nil, notReadyError(ctx, restart.Error())
		}
	}
	if err != nil {
		return nil, errors.Join(err, i.abortStart())
	}
	return i, nil
}

// logStart summarizes what the notices of nats-server say about a start.
func (i *instance) logStart() {
	attrs := []any{"version", server.VERSION, "dir", cmp.Or(i.set.Dir, "none, in memory"), "url", cmp.Or(i.url, "none, in process")}
	if i.set.Cluster.isEnabled() {
		attrs = append(attrs, "cluster", i.set.Cluster.Name, "servers_up", i.srv.NumRemotes()+1)
	}
	if url := i.monitorURL(); url != "" {
		attrs = append(attrs, "monitor", url)
	}
	i.log.info("the NATS server is ready", attrs...)
}

// startWatchers starts the background work of a server that has a directory.
func (i *instance) startWatchers() {
	if i.store == nil || i.set.role != roleMember {
		return
	}
	var ctx context.Context
	ctx, i.stopWatchers = context.WithCancel(i.stopped)
	i.watchers.Go(func() { i.watchWrites(ctx) })
	i.watchers.Go(func() { i.recordMarks(ctx) })
	if i.gate != nil {
		i.watchers.Go(func() { i.serveIdentity(ctx) })
		i.watchers.Go(func() { i.serveSyncs(ctx) })
		i.watchers.Go(func() { i.recordPeers(ctx) })
	}
}

// launchInstance starts a server and waits until it has recovered its directory.
func launchInstance(ctx context.Context, set settings) (_ *instance, err error) {
	i := newInstance(ctx, set)
	name, store := cmp.Or(set.Name, randomServerName()), ""
	if set.Dir != "" {
		if i.dir, err = openDir(set.Dir, set.wantedMarker()); err != nil {
			return nil, err
		}
		name, store = i.dir.marker.Server, i.dir.path
	} else {
		// nats-server needs a store directory even for in-memory streams, and its default is shared by all servers on
		// the machine.
		if store, err = os.MkdirTemp("", "catga-memory-"); err != nil {
			return nil, &detailedError{sentinel: ErrDirUnusable, causes: []error{err}, text: fmt.Sprintf(
				"temporary directory %s cannot be used: %v: an in-memory server needs one while it starts; "+
					"set TMPDIR (TMP on Windows) to a writable directory, or mount one there", os.TempDir(), err)}
		}
		i.tempDir = store
		defer func() {
			if err != nil {
				_ = os.RemoveAll(store)
			}
		}()
	}
	i.log = newServerLog(set.Log, name, set.Users)
	for _, d := range set.warnings {
		i.log.warn(d)
	}
	if err := i.prepareStore(ctx, set); err != nil {
		return nil, errors.Join(err, i.unlockDir())
	}
	if err := i.launchServer(ctx, set.serverOptions(name, store)); err != nil {
		return nil, err
	}
	return i, nil
}

// launchServer completes the options and starts nats-server. After an error, the directory is unlocked.
func (i *instance) launchServer(ctx context.Context, o *server.Options) (err error) {
	set := i.set
	if set.Cluster.isEnabled() {
		routes, err := set.resolveRoutes(ctx)
		if err != nil {
			return errors.Join(err, i.unlockDir())
		}
		set.applyClusterOptions(o, routes)
		i.guardRoutes(ctx, o)
	}
	process.MarkStarted()
	i.addMetadata(o.Metadata)
	i.base, i.logins = o.Clone(), newLogins()
	i.logins = set.applyUserOptions(o, i.logins)
	i.srv, err = server.NewServer(o)
	if err != nil {
		err = &detailedError{sentinel: ErrFailed, text: err.Error(), causes: []error{err}}
		return errors.Join(err, i.unlockDir())
	}
	// NewServer has decided what the server announces, and Start decides what it runs. A scout must announce JetStream: peers
	// without a leader would otherwise shrink the cluster, and its quorum, to the servers that do.
	if set.role == roleScout {
		o.JetStream = false
	}
	if i.gate != nil {
		i.gate.Attach(i.srv)
	}
	i.log.countPeers = i.srv.NumRemotes
	i.srv.SetLoggerV2(i.log, i.log.isDebugEnabled(), false, false)
	if set.Dir == "" && (set.SyncEvery > 0 || set.MaxStore > 0) {
		logOrStderr(set.Log).Warn("SyncEvery or MaxStore is set but Dir is empty, so all data is in memory and " +
			"is lost when the server stops: set Dir")
	}
	if set.isExposed() && !set.requiresAuth() {
		logOrStderr(set.Log).Warn("other machines can read and write everything on this NATS server: "+
			"set Token or Users, or listen on 127.0.0.1", "addr", set.Addr)
	}

	// The Start method of nats-server blocks until the streams are recovered and the listener is open.
	go func() {
		defer close(i.started)
		i.srv.Start()
	}()
	select {
	case <-i.started:
		if err = i.log.takeFatalError(); err != nil {
			err = set.explainStartError(err)
		}
	case <-ctx.Done():
		err = notReadyError(ctx, "the server is still recovering its streams")
	}
	if err != nil {
		return errors.Join(err, i.abortStart())
	}
	return nil
}

// prepareStore makes the changes to the directory that must precede its recovery.
func (i *instance) prepareStore(ctx context.Context, set settings) (err error) {
	if i.dir == nil {
		return nil
	}
	if set.Cluster.isEnabled() {
		if i.identity, err = i.dir.ensureIdentity(); err != nil {
			return err
		}
	}
	if !set.isScratch {
		i.store = filestore.New(filepath.Join(i.dir.path, storeDir), set.EncryptionKey, set.OldEncryptionKey)
	}
	if i.store != nil && i.dir.marker.Mode != modeGrowing { // An interrupted growth is repeated from the original.
		if err := i.checkStore(ctx); err != nil {
			return err
		}
	}
	for _, s := range i.dir.removeIncompleteStreams() {
		i.log.warn("removed a stream whose creation was interrupted by a crash", slog.String("folder", s))
	}
	i.dir.removeKeylessBlocks()
	if set.role == roleMember { // A growth has finished, or was abandoned.
		i.dir.removeStaging()
	}
	i.startedEmpty = !hasStreams(set.Dir)
	return set.rotateKeys(ctx)
}

// abortStart stops a server that may still be starting. nats-server cannot be interrupted while it recovers a large
// directory; in that case it is stopped in the background.
func (i *instance) abortStart() error {
	stopped := make(chan error, 1)
	go func() {
		<-i.started // A Shutdown during Start would leak goroutines.
		stopped <- i.stop()
	}()
	grace := time.NewTimer(abortTimeout)
	defer grace.Stop()
	select {
	case err := <-stopped:
		return err
	case <-grace.C:
		return nil
	}
}

// wantedMarker returns the marker that the directory must have.
func (s settings) wantedMarker() marker {
	switch {
	case !s.Cluster.isEnabled():
		return marker{Mode: modeStandalone, Server: s.Name}
	case s.role != roleMember:
		return marker{Mode: modeGrowing, Cluster: s.Cluster.Name, Server: s.Name}
	}
	return marker{Mode: modeCluster, Cluster: s.Cluster.Name, Server: s.Name}
}

// explainStartError turns a fatal startup error of nats-server into one with a sentinel and advice. Some of those
// errors carry no cause, so the failed operation is repeated to find it.
func (s settings) explainStartError(err error) error {
	switch text := err.Error(); {
	case strings.Contains(text, "storage directory"):
		store := filepath.Join(s.Dir, storeDir)
		f, cause := os.CreateTemp(store, "")
		if cause != nil {
			return unusableDirError(store, cause)
		}
		_ = f.Close()
		_ = os.Remove(f.Name())
		return unusableDirError(store, err)
	case strings.Contains(text, "monitor port"):
		l, cause := net.Listen("tcp", s.Monitor)
		if cause == nil {
			_ = l.Close()
			return err
		}
		err = cause
	}
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "listen" {
		return err
	}
	addr, advice := s.Addr, "use an address of this machine, or :4222 for all of them"
	if op.Addr != nil {
		addr = op.Addr.String()
	}
	switch {
	case errors.Is(err, syscall.EADDRINUSE), errors.Is(err, syscall.Errno(10048)): // WSAEADDRINUSE on Windows
		return &detailedError{sentinel: ErrAddrInUse, causes: []error{err}, text: fmt.Sprintf(
			"another program listens on %s: stop it, choose another address, or connect to it", addr)}
	case errors.Is(err, fs.ErrPermission):
		advice = "use a port above 1023"
	}
	return &detailedError{sentinel: ErrFailed, causes: []error{err}, text: fmt.Sprintf(
		"cannot listen on %s: %v: %s", addr, op.Err, advice)}
}

// inProcessOption returns the option that connects to i without a socket. It must come last, because it overrides the
// caller's credentials and TLS settings, which are meant for an external server.
func (i *instance) inProcessOption() nats.Option {
	return func(o *nats.Options) error {
		o.InProcessServer = i
		o.Secure, o.TLSConfig, o.TLSHandshakeFirst = false, nil, false
		o.TLSCertCB, o.RootCAsCB = nil, nil
		o.User, o.Password, o.UserInfo, o.TokenHandler = "", "", nil, nil
		o.UserJWT, o.Nkey, o.SignatureCB = nil, "", nil
		o.Token, o.User, o.Password = i.token, i.client.user, i.client.password
		return nil
	}
}

// InProcessConn implements nats.InProcessConnProvider. It closes the connection when the server has stopped:
// nats-server leaves connections open that arrive during its shutdown, and their clients would hang for a minute.
func (i *instance) InProcessConn() (net.Conn, error) {
	c, err := i.srv.InProcessConn()
	if err != nil {
		return nil, err
	}
	return &inProcessConn{c, context.AfterFunc(i.stopped, func() { _ = c.Close() })}, nil
}

type inProcessConn struct {
	net.Conn
	stopWatching func() bool
}

func (p *inProcessConn) Close() error {
	p.stopWatching()
	return p.Conn.Close()
}

// beginStop shuts the server down, seals its store and unlocks its directory in the background.
func (i *instance) beginStop() <-chan error {
	stopped := make(chan error, 1)
	go func() {
		i.log.isStopping.Store(true)
		i.stopWatchers()
		i.watchers.Wait()
		i.awaitRecovery()
		seal := i.prepareSeal()
		if i.url != "" {
			i.srv.LameDuckShutdown()
		}
		if i.gate != nil {
			i.gate.Close()
		}
		i.srv.Shutdown()
		i.srv.WaitForShutdown()
		i.markStopped()
		seal()
		stopped <- i.unlockDir()
	}()
	return stopped
}

// stop shuts the server down and waits for its goroutines. That wait is bounded, because nats-server can block for
// minutes if its peers are gone.
func (i *instance) stop() error {
	stopped := i.beginStop()
	select {
	case <-i.stopped.Done(): // Sealing a large store takes as long as its disk needs.
		return <-stopped
	case <-time.After(stopTimeout):
		i.markStopped()
		return &detailedError{sentinel: ErrFailed, text: fmt.Sprintf(
			"close: nats-server has not stopped after %v: exit the process; no data will be lost", stopTimeout)}
	}
}

func (i *instance) unlockDir() error {
	if i.dir == nil {
		return nil
	}
	return i.dir.close()
}

// clientURL returns the URL of the listener, as seen from this machine.
func (i *instance) clientURL(set settings) string {
	scheme := "nats"
	if set.TLS != nil {
		scheme = "tls"
	}
	return scheme + "://" + localHostPort(set.host, i.srv.Addr())
}

// monitorURL returns the monitoring URL as seen from this machine, or "" if monitoring is off.
func (i *instance) monitorURL() string {
	addr := i.srv.MonitorAddr()
	if addr == nil {
		return ""
	}
	return "http://" + localHostPort(addr.IP.String(), addr)
}

// localHostPort returns the host:port at which this machine reaches a listener.
func localHostPort(host string, addr net.Addr) string {
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
		if ip.To4() == nil {
			host = "::1"
		}
	}
	return net.JoinHostPort(host, strconv.Itoa(addr.(*net.TCPAddr).Port))
}
