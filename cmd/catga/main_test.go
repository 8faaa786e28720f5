package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/cmd/catga/internal/demo"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// This program is also a node of the demo.
func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	if len(os.Args) == 4 && os.Args[1] == demo.NodeCommand {
		if err := demo.Node(context.Background(), os.Args[2], os.Args[3]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	// The tests must not pick up the NATS settings of whoever runs them.
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "NATS_") || name == "CATGA_CLUSTER" {
			_ = os.Unsetenv(name)
		}
	}
	_ = os.Setenv("XDG_CONFIG_HOME", os.DevNull)
	natstest.Main(m)
}

// A command that waits for input ends with the second Ctrl-C, whatever it is asked to read.
func TestCtrlC(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	c := natstest.Command(ctx, "send", "job", "-")
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := in.Write(make([]byte, 1<<20)); err != nil { // returns when the command reads
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = c.Wait()
	}()
	for tick := time.Tick(100 * time.Millisecond); ; {
		select {
		case <-ended:
			if ctx.Err() != nil {
				t.Error("it ends only if it is killed")
			}
			return
		case <-tick:
			_ = c.Process.Signal(os.Interrupt)
		}
	}
}

type job struct{ Text string }

func (job) Kind() string { return "job" }

type price struct{ SKU string }

func (price) Kind() string { return "price.get" }
func (price) Returns(int)  {}

// shop is a real cluster of two nodes. Jobs run until free is closed, and then fail for good if their text says so.
type shop struct {
	url   string
	srv   *embedded.Server
	nodes map[string]*cluster.Node
	conns map[string]*nats.Conn
	free  chan struct{}
}

func newShop(t *testing.T) *shop {
	t.Helper()
	natstest.Scenario(t)
	srv, err := embedded.Start(t.Context(), embedded.Config{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = srv.Close() })
	s := &shop{srv.ClientURL(), srv, map[string]*cluster.Node{}, map[string]*nats.Conn{}, make(chan struct{})}
	s.join(t, "orders-1", nil)
	s.join(t, "orders-2", nil)
	return s
}

func (s *shop) join(t *testing.T, id string, metadata map[string]string) {
	t.Helper()
	nc, err := s.srv.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: id, Metadata: metadata})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[job]) error {
		select {
		case <-s.free:
		case <-ctx.Done():
		}
		if reason, fails := strings.CutPrefix(m.Body.Text, "fail: "); fails {
			return cluster.Permanent(errors.New(reason))
		}
		return nil
	}, cluster.Concurrency(2))
	cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[price]) (int, error) {
		if m.Body.SKU == "" {
			return 0, errors.New("no SKU")
		}
		return 42, nil
	})
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	s.nodes[id], s.conns[id] = n, nc
}

// result is what a command has printed, and its exit code.
type result struct {
	out, err string
	code     int
}

// catga runs a command as in a terminal, with an answer if it asks.
func catga(ctx context.Context, answer string, args ...string) result {
	var out, errs bytes.Buffer
	root := newRoot()
	root.SetIn(strings.NewReader(answer))
	root.SetOut(&out)
	root.SetErr(&errs)
	code := run(ctx, root, args)
	return result{out.String(), errs.String(), code}
}

// run runs a command about the shop.
func (s *shop) run(t *testing.T, args ...string) result {
	t.Helper()
	args = append(args, "--server", s.url)

	// A busy machine can need more than the default to connect. These two commands also use the flag for their own waits.
	if args[0] != "call" && args[0] != "presence" {
		args = append([]string{"--timeout=30s"}, args...)
	}
	return catga(t.Context(), "", args...)
}

func matches(pattern, text string) bool { return regexp.MustCompile(pattern).MatchString(text) }

// want runs a command and compares its exit code, and its output with a pattern.
func (s *shop) want(t *testing.T, code int, pattern string, args ...string) result {
	t.Helper()
	r := s.run(t, args...)
	if r.code != code || !matches(pattern, r.out+r.err) {
		t.Errorf("catga %s: exit code %d, want %d and %q:\n%s%s", strings.Join(args, " "), r.code, code, pattern, r.out, r.err)
	}
	return r
}

// document runs a command with -o json and reads what it prints.
func document[T any](t *testing.T, s *shop, code int, args ...string) (v T) {
	t.Helper()
	r := s.run(t, append(args, "-o", "json")...)
	if err := json.Unmarshal([]byte(r.out), &v); err != nil || r.code != code {
		t.Errorf("catga %s -o json: exit code %d, want %d (%v):\n%s%s", strings.Join(args, " "), r.code, code, err, r.out, r.err)
	}
	return v
}

// eventually runs a command until it prints a pattern.
func (s *shop) eventually(t *testing.T, pattern string, args ...string) {
	t.Helper()
	var last result
	defer func() {
		if t.Failed() {
			t.Logf("catga %s: exit code %d\n%s%s", strings.Join(args, " "), last.code, last.out, last.err)
		}
	}()
	natstest.Eventually(t, "catga "+strings.Join(args, " ")+" prints "+pattern, func() bool {
		last = s.run(t, args...)
		return matches(pattern, last.out)
	})
}

// background is a command that runs until stop, and its output.
type background struct {
	mu    sync.Mutex
	text  strings.Builder
	end   context.CancelFunc
	ended chan struct{}
	code  int
}

func begin(t *testing.T, args ...string) *background {
	t.Helper()
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	b := &background{end: cancel, ended: make(chan struct{})}
	root := newRoot()
	root.SetOut(b)
	root.SetErr(b)
	go func() {
		defer close(b.ended)
		b.code = run(ctx, root, args)
	}()
	t.Cleanup(func() {
		b.stop()
		if t.Failed() {
			t.Logf("catga %s printed\n%s", strings.Join(args, " "), b)
		}
	})
	return b
}

func (b *background) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *background) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// until waits until the output has a pattern, and returns what its group matches.
func (b *background) until(t *testing.T, pattern string) string {
	t.Helper()
	find := regexp.MustCompile(pattern)
	natstest.Eventually(t, "the output has "+pattern, func() bool { return find.MatchString(b.String()) })
	found := find.FindStringSubmatch(b.String())
	return found[len(found)-1]
}

// stop does what Ctrl-C does, and returns the exit code.
func (b *background) stop() int {
	b.end()
	<-b.ended
	return b.code
}

func (s *shop) send(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err := s.nodes["orders-1"].Send(t.Context(), cluster.Any(), job{text}); err != nil {
			t.Fatal(err)
		}
	}
}
