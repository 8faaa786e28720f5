package natstest

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// ready is how long a server may take to become healthy.
const ready = 60 * time.Second

var serverPath = flag.String("nats-server", "", "the executable of server processes, instead of the version in go.mod")

// Binary returns the path of a nats-server of the version in go.mod, unless -nats-server names another.
func Binary(t testing.TB) string {
	t.Helper()
	if *serverPath != "" {
		return *serverPath
	}

	path, err := binary()
	if err != nil {
		t.Fatal("natstest:", err)
	}
	return path
}

// binary builds nats-server. "go run" keeps the executable in the build cache, so only the first test
// process links it, which takes 3 s. Instead of running it, echo prints its path.
var binary = sync.OnceValues(func() (path string, err error) {
	// The first "go run" prints the path of a temporary copy, which is gone when it ends.
	for range 2 {
		path, err = built()
		if err != nil {
			return "", err
		}
		if _, err = os.Stat(path); err == nil {
			break
		}
	}
	return path, err
})

func built() (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	cmd := exec.Command("go", "run", "-exec", "echo", "github.com/nats-io/nats-server/v2")
	cmd.Dir = root
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	path, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("build nats-server: %w\n%s", err, stderr.Bytes())
	}
	return strings.TrimSpace(string(path)), nil
}

// Server is a nats-server process with JetStream on disk. It ends with the test.
type Server struct {
	name, dir string
	bin       string
	args      []string
	port, mon int

	mu   sync.Mutex
	cmd  *exec.Cmd
	log  *Transcript
	done chan struct{} // closed when the process has ended
}

// Option changes how Start starts a server.
type Option func(*options)

type options struct {
	args   []string
	config string
	bin    string
}

// Program uses the nats-server at path instead of Binary.
func Program(path string) Option { return func(o *options) { o.bin = path } }

// Args adds command-line arguments of nats-server.
func Args(args ...string) Option { return func(o *options) { o.args = append(o.args, args...) } }

// ConfigText adds text to the configuration file of the server.
func ConfigText(text string) Option { return func(o *options) { o.config += text + "\n" } }

// Account puts all clients into a named account, for which NATS can prove the exit of a process.
func Account() Option {
	return ConfigText("accounts { app { jetstream: enabled, users: [{user: app}] } }\nno_auth_user: app")
}

// Start starts a nats-server process and waits until it is healthy.
func Start(t testing.TB, opts ...Option) *Server {
	t.Helper()
	Scenario(t)
	s := newServer(t, "solo", opts...)
	s.start(t)
	s.WaitReady(t)
	return s
}

func newServer(t testing.TB, name string, opts ...Option) *Server {
	t.Helper()
	var o options
	for _, opt := range opts {
		opt(&o)
	}
	if o.bin == "" {
		o.bin = Binary(t)
	}
	ports := freePorts(t, 2)
	s := &Server{name: name, dir: t.TempDir(), bin: o.bin, port: ports[0], mon: ports[1]}
	s.args = append([]string{
		"-js", "-sd", s.StoreDir(), "-n", name, "-a", "127.0.0.1",
		"-p", fmt.Sprint(s.port), "-m", fmt.Sprint(s.mon),
	}, o.args...)
	s.Configure(t, o.config)
	s.args = append(s.args, "-c", s.config())
	t.Cleanup(func() {
		s.Resume()
		s.kill()
		if t.Failed() {
			t.Logf("log of nats-server %s:\n%s", name, s.log)
		}
	})
	return s
}

func (s *Server) config() string { return filepath.Join(s.dir, "nats.conf") }

// Configure replaces the configuration of a server that was started with ConfigText. The server reads it after Reload
// or Restart.
func (s *Server) Configure(t testing.TB, text string) {
	t.Helper()
	// By default, the free disk space limits the sizes of streams. A block of the same name in text replaces this one.
	text = "jetstream { max_file_store: 1TB }\n" + text
	if err := os.WriteFile(s.config(), []byte(text), 0o600); err != nil {
		t.Fatal("natstest:", err)
	}
}

// Name returns the name of the server.
func (s *Server) Name() string { return s.name }

// StoreDir returns the directory in which the server keeps its streams.
func (s *Server) StoreDir() string { return filepath.Join(s.dir, "store") }

// URL returns the URL for clients.
func (s *Server) URL() string { return fmt.Sprintf("nats://127.0.0.1:%d", s.port) }

// Log returns what the server has logged.
func (s *Server) Log() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

// MonitorURL returns the URL for monitoring.
func (s *Server) MonitorURL() string { return fmt.Sprintf("http://127.0.0.1:%d", s.mon) }

// PID returns the process ID of the server.
func (s *Server) PID() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cmd.Process.Pid
}

// Kill kills the server with SIGKILL and waits until it has ended.
func (s *Server) Kill() { s.kill() }

// Stop stops the server in order and waits until it has ended.
func (s *Server) Stop(t testing.TB) {
	t.Helper()
	s.mu.Lock()
	cmd, done := s.cmd, s.done
	s.mu.Unlock()
	if err := interrupt(cmd.Process); err != nil {
		t.Fatal("natstest: stop:", err)
	}
	select {
	case <-done:
	case <-time.After(ready):
		t.Fatalf("natstest: server %s does not stop", s.name)
	}
}

// Restart kills the server if it runs, starts it again with its port and store, and waits until it is
// healthy.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.RestartNoWait(t)
	s.WaitReady(t)
}

// RestartNoWait is like Restart, but does not wait.
func (s *Server) RestartNoWait(t testing.TB) {
	t.Helper()
	s.kill()
	s.start(t)
}

// RestartEmpty is like Restart, but the server loses its store, like a server in memory.
func (s *Server) RestartEmpty(t testing.TB) {
	t.Helper()
	s.kill()
	if err := os.RemoveAll(s.StoreDir()); err != nil {
		t.Fatal("natstest:", err)
	}
	s.start(t)
	s.WaitReady(t)
}

func (s *Server) start(t testing.TB) {
	t.Helper()
	cmd := exec.Command(s.bin, s.args...)
	log := &Transcript{}
	cmd.Stdout, cmd.Stderr = log, log
	EndWithTest(cmd)
	if err := cmd.Start(); err != nil {
		t.Fatal("natstest:", err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = cmd.Wait()
	}()
	s.mu.Lock()
	s.cmd, s.done, s.log = cmd, done, log
	s.mu.Unlock()
}

func (s *Server) kill() {
	s.mu.Lock()
	cmd, done := s.cmd, s.done
	s.mu.Unlock()
	if cmd == nil {
		return
	}
	_ = cmd.Process.Kill()
	<-done
}

// WaitReady waits until the server and its JetStream are healthy.
func (s *Server) WaitReady(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), ready)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Second}
	for {
		if resp, err := client.Get(s.MonitorURL() + "/healthz"); err == nil {
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
		}
		select {
		case <-tick.C:
		case <-s.done:
			SetupFailedf(t, "natstest: server %s ended at start:\n%s", s.name, s.log)
		case <-ctx.Done():
			SetupFailedf(t, "natstest: server %s is not healthy after %v:\n%s", s.name, ready, s.log)
		}
	}
}
