package kvregistry_test

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
)

// nodeEnv makes the test binary a node in a process of its own: "<url> <id>".
const nodeEnv = "CATGA_MEMBERS_NODE"

// processLease is short, so that the tests of a hang are.
const processLease = 5 * time.Second

func TestMain(m *testing.M) {
	if url, id, ok := strings.Cut(os.Getenv(nodeEnv), " "); ok {
		playNode(url, id)
		return
	}
	flag.Parse()
	_ = flag.Set("test.parallel", "8") // most tests wait for time to pass
	natstest.Main(m)
}

// playNode is a member until its process is killed or loses its parent. Each line that it reads is a lock
// that it takes and keeps until it is lost.
func playNode(url, id string) {
	orders := make(chan string)
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			orders <- lines.Text()
		}
		os.Exit(1)
	}()
	nc, err := nats.Connect(url, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond), nats.ReconnectJitter(50*time.Millisecond, 0),
		nats.ReconnectBufSize(-1), nats.Timeout(500*time.Millisecond))
	if err != nil {
		fmt.Println(err)
		return
	}
	r, err := kvregistry.New(nc, kvregistry.Config{Cluster: "test", Node: id, Lease: processLease, Log: logger()})
	if err == nil {
		err = r.Join(context.Background())
	}
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("ready")
	for {
		select {
		case name := <-orders:
			err := r.Lock(context.Background(), name, 1, func(ctx context.Context, l *kvregistry.Term) error {
				fmt.Println("locked")
				for l.Held() {
					pause(time.Microsecond)
				}
				fmt.Println("not held") // also if its ctx has not ended yet
				<-ctx.Done()
				return context.Cause(ctx)
			})
			fmt.Println(err)
		case <-r.Done():
			fmt.Println(r.Err())
			return
		}
	}
}

// process is a node in a process of its own.
type process struct {
	cmd   *exec.Cmd
	in    io.Writer
	lines chan string // what it prints
}

func startNode(t testing.TB, url, id string) *process {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), nodeEnv+"="+url+" "+id)
	cmd.Stderr = os.Stderr
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	p := &process{cmd, in, make(chan string, 100)}
	read := make(chan struct{})
	go func() {
		defer close(read)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.lines <- lines.Text()
		}
		close(p.lines)
	}()
	t.Cleanup(func() {
		p.kill()
		<-read
		_ = in.Close()
	})
	if line := <-p.lines; line != "ready" {
		t.Fatalf("%s: %q", id, line)
	}
	return p
}

// lock makes the node take a lock.
func (p *process) lock(t testing.TB, name string) {
	t.Helper()
	if _, err := fmt.Fprintln(p.in, name); err != nil {
		t.Fatal(err)
	}
	if line := <-p.lines; line != "locked" {
		t.Fatalf("%q", line)
	}
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// logger prints what registries log, if VERBOSE is set.
func logger() *slog.Logger {
	if os.Getenv("VERBOSE") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(os.Stderr, nil))
}

// node is a registry with a connection of its own.
type node struct {
	*kvregistry.Registry
	nc *nats.Conn
}

// newNode returns a node that has not joined.
func newNode(t testing.TB, nc *nats.Conn, cfg kvregistry.Config) node {
	t.Helper()
	if cfg.Cluster = "test"; cfg.Log == nil {
		cfg.Log = logger()
	}
	r, err := kvregistry.New(nc, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	return node{r, nc}
}

// join returns a node that has joined over a connection of its own.
func join(t testing.TB, url, id string) node {
	t.Helper()
	n := newNode(t, natstest.Dial(t, url), kvregistry.Config{Node: id})
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

func joinAll(t testing.TB, url string, count int) (all []node) {
	t.Helper()
	for i := range count {
		all = append(all, join(t, url, fmt.Sprint("n", i)))
	}
	return all
}

// state returns what the node says about a member: its State, or the Reason of an offline one.
func (n node) state(id string) string {
	m, _ := n.View().Member(id)
	if m.State == kvregistry.Offline {
		return string(m.Reason)
	}
	return string(m.State)
}

// allSee returns whether all nodes see a member in one of the states.
func allSee(all []node, id string, states ...string) func() bool {
	return func() bool {
		return !slices.ContainsFunc(all, func(n node) bool { return !slices.Contains(states, n.state(id)) })
	}
}

// allTrue returns whether all nodes have fresh views with all of them.
func allTrue(all []node) func() bool {
	return func() bool {
		for _, n := range all {
			v := n.View()
			if v.Stale || v.Revision != all[0].View().Revision {
				return false
			}
			for _, o := range all {
				if m, _ := v.Member(o.ID()); m.State != kvregistry.Online || m.Incarnation != o.Self().Incarnation {
					return false
				}
			}
		}
		return true
	}
}

// await waits until ok returns true, a minute at most, and returns how long that took.
func await(t testing.TB, what string, ok func() bool) time.Duration {
	t.Helper()
	begin := time.Now()
	for !ok() {
		if time.Since(begin) > time.Minute {
			t.Fatalf("not so within a minute: %s", what)
		}
		pause(time.Millisecond)
	}
	return time.Since(begin)
}

// pause lets time pass in which something is to happen, or not to happen.
func pause(d time.Duration) {
	time.Sleep(d) // the nodes are real processes with real timers
}
