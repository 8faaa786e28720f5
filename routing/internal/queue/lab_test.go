package queue_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// This file has what the tests share: nodes in this process, and nodes as processes that can be
// killed.

const cluster = "test"

var errNo = errors.New("no")

func TestMain(m *testing.M) {
	if role := strings.Fields(os.Getenv("NODE")); len(role) > 0 {
		playNode(role[0], role[1], role[2])
	}
	natstest.Main(m)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// config has what a test says of a node.
type config struct {
	Node      string
	Kinds     map[string]*handler.Runner
	Mail      queue.Mail
	Anonymous bool
	Streams   provision.Options
	Choose    func(kind string, h nats.Header) (id string, ok bool)
	Gone      func(id string) bool
	Meant     func(h nats.Header) bool
	Log       *slog.Logger
	LongAfter time.Duration
}

func (c config) store() msgstore.Config {
	return msgstore.Config{Cluster: cluster, Node: c.Node, Streams: c.Streams, Choose: c.Choose, Gone: c.Gone, Log: c.Log}
}

// open returns a Queue with a connection of its own. It is closed with the test.
func open(t testing.TB, url string, c config) *queue.Queue {
	t.Helper()
	s, err := msgstore.Open(t.Context(), natstest.Dial(t, url), c.store())
	if err != nil {
		t.Fatal(err)
	}
	q := queue.New(s, queue.Config{
		Kinds: c.Kinds, Mail: c.Mail, Anonymous: c.Anonymous, MatchesBroadcast: c.Meant, LongAfter: c.LongAfter,
	})
	t.Cleanup(func() { _ = q.Close() })
	return q
}

// join starts a node that handles the kind "k" until the test ends.
func join(t testing.TB, url, id string, k handler.Kind) *queue.Queue {
	t.Helper()
	return start(t, url, config{Node: id}, k)
}

func start(t testing.TB, url string, c config, k handler.Kind) *queue.Queue {
	t.Helper()
	k.Name = "k"
	c.Kinds = map[string]*handler.Runner{"k": handler.New(k)}
	q := open(t, url, c)
	if err := errors.Join(q.Prepare(t.Context()), q.Start(t.Context())); err != nil {
		t.Fatal(err)
	}
	return q
}

// handle makes a handler of a function that has no answer.
func handle(f func(context.Context, *handler.Message) error) handler.Func {
	return func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
		return handler.Answer{}, f(ctx, m)
	}
}

// node is a node in a process of its own. Its lines are the ids of the messages that it begins
// and has handled.
type node struct {
	cmd   *exec.Cmd
	lines chan string
}

func startNode(t testing.TB, url, id string, work time.Duration) *node {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), fmt.Sprintf("NODE=%s %s %v", url, id, work))
	cmd.Stderr = os.Stderr
	must(cmd.StdinPipe()) // it ends with this process
	// With StdoutPipe, Wait would discard the last lines of a killed node, and their messages would seem lost.
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout = in
	if err := errors.Join(cmd.Start(), in.Close()); err != nil {
		t.Fatal(err)
	}
	p := &node{cmd, make(chan string, 1<<18)}
	go func() {
		defer out.Close()
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.lines <- lines.Text()
		}
		close(p.lines)
	}()
	t.Cleanup(p.kill)
	if line := <-p.lines; line != "ready" {
		t.Fatalf("node %s: %q", id, line)
	}
	return p
}

func (p *node) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// await waits until the node has printed n lines with the prefix.
func (p *node) await(t testing.TB, prefix string, n int) {
	t.Helper()
	for end := time.After(20 * time.Second); n > 0; {
		select {
		case line := <-p.lines:
			if strings.HasPrefix(line, prefix) {
				n--
			}
		case <-end:
			t.Fatalf("%d lines are missing: %s", n, prefix)
		}
	}
}

// playNode is the process. "slow" in an id runs until the end, "poison" kills the node.
func playNode(url, id, work string) {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	took := must(time.ParseDuration(work))
	nc := must(nats.Connect(url, nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond), nats.ReconnectBufSize(-1), nats.RetryOnFailedConnect(true)))
	k := handler.New(handler.Kind{Name: "k", Concurrency: 32, Retries: 1, MinBackoff: 200 * time.Millisecond, Handle: handle(func(ctx context.Context, m *handler.Message) error {
		fmt.Println("run", m.ID)
		switch {
		case strings.Contains(m.ID, "poison"):
			os.Exit(1)
		case strings.Contains(m.ID, "slow"):
			<-ctx.Done()
		case strings.Contains(m.ID, "bad"):
			return errNo
		}
		time.Sleep(took) // Simulate the work.
		fmt.Println("ran", m.ID)
		return nil
	})})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // a NATS server may be down
	defer cancel()
	s := must(msgstore.Open(ctx, nc, config{Node: id}.store()))
	q := queue.New(s, queue.Config{Kinds: map[string]*handler.Runner{"k": k}})
	fmt.Println("ready")
	if err := errors.Join(q.Prepare(ctx), q.Start(ctx)); err != nil {
		panic(err)
	}
	select {}
}

// runs counts how often each message was run.
type runs struct {
	mu sync.Mutex
	n  map[string]int
}

func (r *runs) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n == nil {
		r.n = map[string]int{}
	}
	r.n[id]++
}

func (r *runs) of(id string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.n[id]
}

func (r *runs) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.n)
}

// kind handles messages by counting them.
func (r *runs) kind() handler.Kind {
	return handler.Kind{Handle: handle(func(_ context.Context, m *handler.Message) error { r.add(m.ID); return nil })}
}

func send(t testing.TB, q *queue.Queue, to msgstore.Target, ids ...string) {
	t.Helper()
	for _, id := range ids {
		if err := q.Send(t.Context(), msgstore.Message{To: to, Kind: "k", ID: id}); err != nil {
			t.Fatal(err)
		}
	}
}

func stream(t testing.TB, url, name string) jetstream.Stream {
	t.Helper()
	s, err := must(jetstream.New(natstest.Dial(t, url))).Stream(t.Context(), "catga_"+cluster+"_"+name)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// empty waits until a stream has that many messages.
func holds(t testing.TB, url, name string, n uint64) {
	t.Helper()
	s := stream(t, url, name)
	natstest.Eventually(t, fmt.Sprintf("%s has %d messages", name, n), func() bool {
		i, err := s.Info(t.Context())
		return err == nil && i.State.Msgs == n
	})
}
