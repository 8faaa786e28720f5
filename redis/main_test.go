package redis_test

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"log"
	"net"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(func() {
		if err := work(os.Args[1]); err != nil {
			log.Fatal(err)
		}
	})
	_ = flag.Set("test.parallel", "4") // a test waits for its processes most of the time; the command line wins
	natstest.Long(map[string]string{"messages": "20000", "away": "1m"})
	goredis.SetLogger(silent{}) // tests stop Redis
	natstest.Main(m, func() {
		for range 4 { // a client of go-redis ends up to a second after Close
			if goleak.Find() == nil {
				break
			}
		}
	})
}

type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

func within(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// redisServer is a Redis that keeps what it has acknowledged when it is killed.
type redisServer struct {
	addr    string
	args    []string
	process *natstest.Child
	log     natstest.Transcript
}

func startRedis(t *testing.T, args ...string) *redisServer {
	t.Helper()
	natstest.Scenario(t)
	s := &redisServer{addr: natstest.Addrs(t, 1)[0]}
	host, port, _ := net.SplitHostPort(s.addr)
	s.args = append([]string{"--bind", host, "--port", port, "--dir", t.TempDir(), "--save", "", "--appendonly", "yes", "--appendfsync", "always"}, args...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of Redis:\n%s", s.log.String())
		}
	})
	s.start(t)
	return s
}

func (s *redisServer) url() string { return "redis://" + s.addr + "/0" }

func (s *redisServer) start(t testing.TB) {
	t.Helper()
	cmd := exec.Command("redis-server", s.args...)
	if cmd.Err != nil {
		t.Fatalf("%v: apt-get install redis-server", cmd.Err)
	}
	cmd.Stderr = &s.log
	s.process = natstest.SpawnFunc(t, cmd, func(line string) { s.log.Println(line) })

	natstest.Eventually(t, "Redis listens", func() bool {
		conn, err := net.Dial("tcp", s.addr)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
}

func (s *redisServer) kill() { s.process.Kill() }

// client returns a client that is closed with the test.
func (s *redisServer) client(t testing.TB) *goredis.Client {
	t.Helper()
	db := goredis.NewClient(&goredis.Options{Addr: s.addr})
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// worker is a process with a node.
type worker struct {
	URL, ID, Dir string
	Servers      bool // it takes part in a cluster of NATS servers
	Bridge       bool // it imports the stream "in" and exports it to "out"

	process *natstest.Child
	log     bytes.Buffer
	now     atomic.Pointer[report]
}

// report is what a worker prints after each change.
type report struct {
	Embedded bool
	Online   int
}

func (w *worker) start(t *testing.T) {
	t.Helper()
	spec, err := json.Marshal(w)
	if err != nil {
		t.Fatal(err)
	}
	w.now.Store(&report{})
	cmd := natstest.Command(t.Context(), string(spec))
	cmd.Stderr = &w.log
	process := natstest.SpawnJSON(t, cmd, func(r report) { w.now.Store(&r) })
	w.process = process

	t.Cleanup(func() {
		process.Kill()
		if t.Failed() && process == w.process {
			t.Logf("log of %s:\n%s", w.ID, w.log.String())
		}
	})
}

// kill ends the process with SIGKILL.
func (w *worker) kill() { w.process.Kill() }
