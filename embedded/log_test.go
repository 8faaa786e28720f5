package embedded

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// count returns how many messages contain text.
func (r records) count(text string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, line := range *r.texts {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

func TestLogOfALostServer(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := configs(t, 3)
	log := records{mu: new(sync.Mutex), texts: new([]string)}
	cfgs[0].Log = slog.New(log)
	servers := startAll(t, cfgs)
	const routeAttemptText = "trying to connect to route"
	lost, before := "dial tcp "+cfgs[2].Cluster.Addr, log.count(routeAttemptText)
	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	// On a busy machine, the log may have said so at the start.
	natstest.Eventually(t, "the log names the lost server", func() bool { return log.count(lost) > 0 })
	startAll(t, cfgs[2:]) // meanwhile, four connections try again each second
	if n := log.count(routeAttemptText) - before; n > 1 {
		t.Errorf("%d lines about one lost server", n)
	}
	if n := log.count("Plaintext passwords"); n > 0 {
		t.Error("a warning about passwords that nobody has set")
	}
}

func TestPlaintextPasswordsOfUsersAreLogged(t *testing.T) {
	natstest.Scenario(t)
	const hash = "$2a$04$Ax8GoxrQecR2Q3WuEcqyL.5Y8gAtAgBVkzvKYxibozN65aT0hNrvC"
	for password, want := range map[string]int{"open": 1, hash: 0} {
		log := records{mu: new(sync.Mutex), texts: new([]string)}
		start(t, Config{Addr: "127.0.0.1:0", Users: []User{{Name: "u", Password: password}}, Log: slog.New(log)})
		if n := log.count("Plaintext passwords"); n != want {
			t.Errorf("password %s: %d warnings, want %d", password, n, want)
		}
	}
}

// lineLog collects the lines of a log at the default level.
type lineLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *lineLog) newLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(logFunc(func(line string) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.lines = append(l.lines, line)
	}), nil))
}

// find returns the lines that contain a text.
func (l *lineLog) find(text string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.lines), func(line string) bool { return !strings.Contains(line, text) })
}

func (l *lineLog) wantQuiet(t *testing.T, maxLines int) {
	t.Helper()
	if all := l.find(""); len(all) > maxLines || len(l.find("level=INFO")) < len(all) {
		t.Errorf("want at most %d lines and no warning, got:\n%s", maxLines, strings.Join(all, ""))
	}
}

func TestStandaloneStartAndStopAreQuiet(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	var log lineLog
	cfg := Config{Dir: t.TempDir(), Addr: "127.0.0.1:0", Log: log.newLogger()}
	for range 2 {
		s := start(t, cfg)
		stream(t, natstest.Dial(t, s.ClientURL(), nats.NoReconnect()), jetstream.FileStorage)
		if len(log.find(s.ClientURL())) == 0 {
			t.Error("the log does not say where the server listens")
		}
		must(0, s.Close())
	}
	if n := len(log.find("the data directory is new")); n != 1 {
		t.Errorf("%d lines announce the new directory", n)
	}
	log.wantQuiet(t, 5)
}

func TestRollingRestartIsQuiet(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			var log lineLog
			cfgs := configs(t, size)
			for i := range cfgs {
				cfgs[i].Log = log.newLogger()
			}
			servers := startAll(t, cfgs)
			js := jetStream(t, servers[0].Conn())
			natstest.Eventually(t, "all servers take the stream", func() bool {
				_, err := js.CreateStream(within(t, 3*time.Second), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: size})
				return err == nil
			})
			must(js.CreateConsumer(within(t, time.Minute), "S", jetstream.ConsumerConfig{Durable: "C"}))
			for i := range servers {
				must(0, servers[i].Close())
				must(0, put(within(t, time.Minute), jetStream(t, servers[(i+1)%size].Conn()), fmt.Sprint(i)))
				servers[i] = startAll(t, cfgs[i:i+1])[0]
			}
			closeAll(servers...)
			log.wantQuiet(t, size*(5+2*(size-1))) // a new directory, two starts and stops, and each peer is unreachable twice
		})
	}
}
