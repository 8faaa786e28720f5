package natstest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/ats"
	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"
)

// Main is the body of a TestMain. It runs the tests, then the functions in after, and fails if a
// goroutine is left. In the quick tier, it skips the examples.
func Main(m *testing.M, after ...func()) {
	if p := flag.Lookup("test.parallel"); !flag.Parsed() && p.Value.String() == p.DefValue {
		_ = p.Value.Set("12") // most tests wait most of the time; the command line wins
	}
	flag.Parse()
	deferExamples()
	collectRarely()
	// Otherwise the clock for access times stops after each server, and the next one would start it
	// inside a bubble.
	ats.Register()
	code := m.Run()
	for _, f := range after {
		f()
	}
	ats.Unregister()
	if code == 0 {
		if err := goleak.Find(listServerLeaks()...); err != nil {
			fmt.Fprintln(os.Stderr, "natstest: goroutines are left after the tests:", err)
			code = 1
		}
	}
	os.Exit(code)
}

// listServerLeaks returns the goroutines that nats-server leaves behind if it is stopped while it creates a Raft group:
// it never closes the log of that group. A server that a test has not stopped has many other goroutines.
func listServerLeaks() []goleak.Option {
	return []goleak.Option{
		goleak.IgnoreTopFunction("github.com/nats-io/nats-server/v2/server.(*fileStore).flushStreamStateLoop"),
		goleak.IgnoreTopFunction("github.com/nats-io/nats-server/v2/server/ats.Register.func1"),
	}
}

// Mem is a server in this process and in memory, without a listener.
type Mem struct{ Server *server.Server }

// Memory starts a Mem, after configure has changed its options. It ends with the test and works in a bubble.
func Memory(t testing.TB, configure ...func(*server.Options)) *Mem {
	t.Helper()
	if !inBubble() {
		Scenario(t)
	}
	options := &server.Options{
		ServerName:         "mem",
		DontListen:         true,
		JetStream:          true,
		StoreDir:           t.TempDir(),
		JetStreamMaxMemory: 4 << 30,
		JetStreamMaxStore:  1,
		NoLog:              true,
		NoSigs:             true,
	}
	for _, change := range configure {
		change(options)
	}

	s, err := server.NewServer(options)
	if err != nil {
		t.Fatal("natstest:", err)
	}
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(10 * time.Second) {
		SetupFailedf(t, "natstest: the in-process server does not get ready")
	}
	if err := s.GlobalAccount().UpdateJetStreamLimits(MemoryOnly()); err != nil {
		t.Fatal("natstest:", err)
	}
	return &Mem{Server: s}
}

// MemoryOnly returns account limits that allow no stream on disk.
func MemoryOnly() map[string]server.JetStreamAccountLimits {
	return map[string]server.JetStreamAccountLimits{"": {
		MaxMemory: -1, MaxStore: 0, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1,
		MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1,
	}}
}

// Dial returns a connection to the server. It is closed with the test.
func (m *Mem) Dial(t testing.TB, opts ...nats.Option) *nats.Conn {
	t.Helper()
	return Dial(t, "", append(opts, nats.InProcessServer(m.Server))...)
}

// Dial connects with the settings of cluster.Dial. opts win over them. The connection is closed with the
// test.
func Dial(t testing.TB, url string, opts ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(url, append([]nats.Option{
		nats.MaxReconnects(-1),
		nats.ReconnectWait(50 * time.Millisecond),
		nats.ReconnectJitter(50*time.Millisecond, 50*time.Millisecond),
		nats.ReconnectBufSize(-1),
		nats.Timeout(500 * time.Millisecond),
		nats.IgnoreAuthErrorAbort(),
		nats.PermissionErrOnSubscribe(true),
		// The default handler prints errors, and tests provoke them.
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}),
	}, opts...)...)
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
		SetupFailedf(t, "natstest: dial %q: %v", url, err)
	}
	if err != nil {
		t.Fatalf("natstest: dial %q: %v", url, err)
	}
	closed := make(chan struct{})
	nc.SetClosedHandler(func(*nats.Conn) { close(closed) })
	t.Cleanup(func() {
		nc.Close()
		<-closed
	})
	return nc
}

// Bubble runs f with fake time (testing/synctest). All that f starts must end in f or in cleanups of its
// t.
func Bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	// nats.go has one pool of timers for the whole process. A bubble must not use a timer of another
	// one, and two garbage collections empty a pool.
	runtime.GC()
	runtime.GC()
	defer runtime.GC()
	defer runtime.GC()
	synctest.Test(t, f)
}

// Eventually waits until ok returns true, and fails if that takes more than 20 s. In real time, it then waits for
// another minute to tell a late result (see Latef) from a missing one. If there is an event, wait for that instead.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	const bound = 20 * time.Second
	began := time.Now()
	if pollFor(bound, ok) {
		return
	}

	if inBubble() || !pollFor(time.Minute, ok) {
		t.Fatalf("not within %.0f s: %s", time.Since(began).Seconds(), what)
	}
	Latef(t, "after %v, want at most %v: %s", time.Since(began), bound, what)
}

// pollFor reports whether ok returns true before the timeout.
func pollFor(timeout time.Duration, ok func() bool) bool {
	expired := time.After(timeout)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-expired:
			return false
		}
	}
	return true
}

// moduleRoot returns the folder of the go.mod above the test.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if filepath.Dir(dir) == dir {
			return "", fmt.Errorf("no go.mod above the test's folder")
		}
	}
}
