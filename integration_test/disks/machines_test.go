//go:build long || hosts

package disks

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/failover"
	"github.com/catga/catga-go/internal/natstest"
)

var rounds = flag.Int("rounds", 10, "faults per test")

const (
	readyLine = "Start has returned"
	patience  = 2 * time.Minute
)

func TestMain(m *testing.M) {
	natstest.AsProgram(func() {
		switch {
		case len(os.Args) == 1:
			serve()
		case os.Args[1] == overwriteCommand:
			overwriteForever(os.Args[2])
		default:
			crashUntilDeadLetter(os.Args[1], os.Args[2] == "true")
		}
	})
	natstest.Main(m)
}

func serve() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	must(0, failover.SetElectionTimeout(time.Second))
	cfg := must(embedded.ConfigFromEnv())
	cfg.Log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	srv := must(embedded.Start(ctx, cfg))
	fmt.Println(readyLine)
	select {
	case <-ctx.Done():
	case <-srv.Done():
	}
	fmt.Println("stopped:", srv.Close(), srv.Err())
}

// crashUntilDeadLetter is a service with a standalone server, whose handler crashes the process.
func crashUntilDeadLetter(dir string, sends bool) {
	ctx := context.Background()
	srv := must(embedded.Start(ctx, embedded.Config{Dir: dir}))
	node := must(cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "shop-1"}))
	cluster.Handle(node, func(context.Context, *cluster.Msg[bill]) error {
		go panic("poison")
		select {}
	})
	must(0, node.Join(ctx))
	if sends {
		must(0, node.Send(ctx, cluster.Any(), bill{}))
	}
	for range time.Tick(100 * time.Millisecond) {
		for _, err := range node.DeadLetters().List(ctx, "bill") {
			if err == nil {
				return
			}
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newRand(t *testing.T, stream int) *rand.Rand {
	t.Helper()
	t.Logf("-seed %d", natstest.Seed())
	return rand.New(rand.NewPCG(natstest.Seed(), uint64(stream)))
}

// retry calls try until it succeeds, with a timeout for each call.
func retry(t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	for end := time.Now().Add(patience); ; {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		err := try(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(50 * time.Millisecond) // Other processes announce no event.
	}
}

// machine runs one server in a process of its own.
type machine struct {
	t               *testing.T
	name, addr, dir string
	env             []string
	process         *natstest.Child
	log             *natstest.Transcript // of the latest process
}

func newMachines(t *testing.T, count int, env ...string) (all []*machine) {
	t.Helper()
	addrs := natstest.Addrs(t, 6)
	for n := range count {
		m := &machine{t: t, name: fmt.Sprint("m", n+1), addr: addrs[3+n], dir: t.TempDir(), log: new(natstest.Transcript)}
		m.env = append([]string{
			"CATGA_NAME=" + m.name, "CATGA_DIR=" + m.dir, "CATGA_ADDR=" + m.addr, "CATGA_MAX_STORE=20GB",
		}, env...)
		if count > 1 {
			m.env = append(m.env, "CATGA_PEER_ADDR="+addrs[n], "CATGA_PEERS="+strings.Join(addrs[:3], ","))
		}
		t.Cleanup(func() {
			m.stop(os.Kill)
			if log := m.readLog(); t.Failed() {
				t.Logf("%s:\n%s", m.name, log[max(len(log)-5000, 0):])
			}
		})
		all = append(all, m)
	}
	return all
}

func joinAddrs(all []*machine) string {
	var addrs []string
	for _, m := range all {
		addrs = append(addrs, m.addr)
	}
	return strings.Join(addrs, ",")
}

func start(machines ...*machine) {
	launch(machines...)
	for _, m := range machines {
		m.awaitLog(readyLine)
	}
}

func launch(machines ...*machine) {
	for _, m := range machines {
		log := new(natstest.Transcript)
		cmd := natstest.Command(context.Background())
		cmd.Env = append(cmd.Env, m.env...)
		cmd.Stderr = log
		m.log = log
		m.process = natstest.SpawnFunc(m.t, cmd, func(line string) { log.Println(line) })
	}
}

func (m *machine) stop(how os.Signal) {
	if m.process != nil {
		m.process.Signal(how)
		_ = m.process.Wait() // A failure is in the log.
	}
}

// readLog returns the output of the latest process.
func (m *machine) readLog() string {
	return m.log.String()
}

func (m *machine) awaitLog(text string) {
	retry(m.t, m.name, func(context.Context) error {
		log := m.readLog()
		if strings.Contains(log, "panic: ") {
			m.t.Fatalf("%s has failed", m.name)
		}
		if !strings.Contains(log, text) {
			return fmt.Errorf("it has not logged %q", text)
		}
		return nil
	})
}

// findAlarm returns the first line of the log that reports damage, or "".
func (m *machine) findAlarm() string {
	for line := range strings.Lines(m.readLog()) {
		if strings.Contains(line, "damaged") {
			return line
		}
	}
	return ""
}
