package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/natsconn"
)

// Config configures a [Server].
type Config struct {
	// Dir is where the server stores its streams. If it is empty, they are in memory, and the server cannot restart.
	Dir string
	// Domain is the JetStream domain of a standalone server. With one, readers cannot rule out replicas, so they hedge.
	Domain string
	// Trace, if set, is called with every message that passes a link. It must not call a method of the link.
	Trace func(link *Link, frame []byte, lost bool)
}

// Server is a nats-server without a listener, together with the links of its clients. Its methods are safe for
// concurrent use, except that Stop, Crash, Resume and Close must not overlap.
type Server struct {
	*network
	cfg     Config
	control *nats.Conn

	mu        sync.Mutex
	running   *server.Server // nil while the server is stopped
	reachable bool           // whether links may connect
}

// ErrInMemory is the error of stopping a server that would lose its streams.
var ErrInMemory = errors.New("the server keeps its streams in memory, so it cannot restart")

var errStopped = errors.New("the server is stopped")

// Start starts a server. The caller must close it.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	s := &Server{network: newNetwork(cfg), cfg: cfg}
	if err := s.launch(); err != nil {
		return nil, err
	}
	control, err := natsconn.Connect(ctx, "", nats.InProcessServer(dialFunc(func() (net.Conn, error) { return s.dial(false) })))
	if err != nil {
		s.shutDown()
		return nil, err
	}
	s.control = control
	s.setReachable(true)
	return s, nil
}

// Conn returns a connection that no fault of a link affects. After a restart, it is back before any link is.
func (s *Server) Conn() *nats.Conn { return s.control }

// NewLink returns the link of a new process.
func (s *Server) NewLink(name string) *Link {
	return s.addLink(name, func() (net.Conn, error) { return s.dial(true) })
}

// Stop shuts the server down until [Server.Resume]. It returns [ErrInMemory] unless Config.Dir is set.
func (s *Server) Stop() error {
	if s.cfg.Dir == "" {
		return ErrInMemory
	}
	s.shutDown()
	return nil
}

// Crash is like [Server.Stop], but nothing that the server writes during its shutdown has any effect.
func (s *Server) Crash() error {
	if s.cfg.Dir == "" {
		return ErrInMemory
	}

	s.setReachable(false)
	for _, l := range s.listLinks() {
		l.closeServerEnds()
	}
	return discardWrites(s.cfg.Dir, s.shutDown)
}

// discardWrites calls shutDown, and then returns dir to the state that it had before. The copy is atomic on the patched
// runtime, which has one thread and does not switch goroutines at a system call. On another one, the server must be idle.
func discardWrites(dir string, shutDown func()) error {
	image := dir + ".crashed"
	if err := os.CopyFS(image, os.DirFS(dir)); err != nil {
		return err
	}
	shutDown()
	return errors.Join(os.RemoveAll(dir), os.Rename(image, dir))
}

// Resume starts a stopped server again, which recovers its streams from the disk.
func (s *Server) Resume(ctx context.Context) error {
	reconnected := s.control.StatusChanged(nats.CONNECTED)
	defer s.control.RemoveStatusListener(reconnected)
	if err := s.launch(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	select {
	case <-reconnected:
	case <-ctx.Done():
		return fmt.Errorf("cannot reconnect to the restarted server: %w", ctx.Err())
	}
	// The subscriptions of the control connection must see everything that the links publish.
	if err := s.control.FlushWithContext(ctx); err != nil {
		return err
	}
	s.setReachable(true)
	return nil
}

// Close stops the server and closes all connections.
func (s *Server) Close() {
	s.control.Close()
	s.shutDown()
	s.closeLinks()
}

// newOptions returns the options of a server. The limits and the pings are those of package embedded.
func newOptions(name, dir string) *server.Options {
	return &server.Options{
		ServerName:         name,
		NoSigs:             true,
		NoLog:              true,
		JetStream:          true,
		StoreDir:           dir,
		JetStreamMaxMemory: 4 << 30,
		JetStreamMaxStore:  20 << 30,
		SyncInterval:       time.Hour,
		PingInterval:       10 * time.Second,
		MaxPingsOut:        2,
	}
}

func (s *Server) launch() error {
	options := newOptions("testbed", s.cfg.Dir)
	options.DontListen = true
	options.JetStreamDomain = s.cfg.Domain
	if s.cfg.Dir == "" {
		// nats-server needs a directory while it starts, and its default is shared by all servers on the machine.
		dir, err := os.MkdirTemp("", "catga-memory-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		options.StoreDir = dir
		options.JetStreamMaxStore = 1 // Zero would mean the free space on the disk.
	}
	running, err := server.NewServer(options)
	if err != nil {
		return err
	}
	running.Start()
	if !running.ReadyForConnections(time.Minute) || !running.JetStreamEnabled() {
		running.Shutdown()
		return fmt.Errorf("nats-server cannot start JetStream in %s", options.StoreDir)
	}
	s.mu.Lock()
	s.running = running
	s.mu.Unlock()
	if err := s.ReleaseAccount(); err != nil {
		s.shutDown()
		return err
	}
	return nil
}

func (s *Server) shutDown() {
	s.mu.Lock()
	running := s.running
	s.running = nil
	s.reachable = false
	s.mu.Unlock()
	if running == nil {
		return
	}
	disconnect := func() {
		for _, l := range s.listLinks() {
			l.closeServerEnds()
		}
	}
	if s.cfg.Dir != "" {
		// A shutdown keeps the subscriptions of the clients that it closes, and a consumer can spin on a delivery to one
		// of them. Fake time would then stall while another consumer waits for its files.
		disconnect()
		awaitDisconnects(running)
	}
	running.Shutdown()
	running.WaitForShutdown()
	disconnect() // nats-server leaves connections open that arrive during its shutdown.
}

// awaitDisconnects waits up to a second until the server has no client but the control connection.
func awaitDisconnects(running *server.Server) {
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for timeout := time.After(time.Second); ; {
		select {
		case <-poll.C:
			if running.NumClients() <= 1 {
				return
			}
		case <-timeout:
			return
		}
	}
}

func (s *Server) setReachable(reachable bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reachable = reachable
}

// dial opens a connection to the server, for a link or for the control connection.
func (s *Server) dial(forLink bool) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil || forLink && !s.reachable {
		return nil, errStopped
	}
	return s.running.InProcessConn()
}

// dialFunc opens a connection to a server. It implements nats.InProcessConnProvider.
type dialFunc func() (net.Conn, error)

func (f dialFunc) InProcessConn() (net.Conn, error) { return f() }
