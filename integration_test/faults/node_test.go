//go:build long

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// Ten nodes join over a slow connection. The context of each Join ends when the
// others see the node already, for each node a little later than for the one
// before. Then Join is called again, and succeeds.
func TestJoinAfterAJoinThatFailed(t *testing.T) {
	t.Parallel()
	url := memory(t)
	watcher := join(t, url, "watcher", nil)
	const delay = 50 * time.Millisecond
	slow := natstest.NewProxyWith(t, natstest.ProxyConfig{Route: func() string { return url }, Delay: delay})
	var cancelled atomic.Int32
	var all sync.WaitGroup
	for i := range 10 {
		node := newNode(t, dial(t, slow.URL()), fmt.Sprint("n", i), nil)
		all.Go(func() {
			first, cancel := context.WithCancel(t.Context())
			defer cancel()
			all.Go(func() {
				_ = watcher.Wait(first, func(v cluster.View) bool { _, ok := v.Member(node.ID()); return ok })
				pass(time.Duration(i) * delay)
				cancel()
			})
			if node.Join(first) == nil {
				return
			}
			cancelled.Add(1)
			again, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			if err := node.Join(again); err != nil {
				t.Errorf("%s cannot join again: %v", node.ID(), err)
			}
		})
	}
	all.Wait()
	t.Logf("the context ended during %d of 10 joins", cancelled.Load())
	if cancelled.Load() == 0 {
		t.Error("every Join was faster than its context: this shows nothing")
	}
}

// A node is closed while one of its handlers runs and ignores its context. Close
// waits a second for it, no longer.
func TestCloseWithAHandlerThatIgnoresItsContext(t *testing.T) {
	t.Parallel()
	started, finish := make(chan struct{}), make(chan struct{})
	node := join(t, memory(t), "a", func(context.Context, *cluster.Msg[job]) error {
		close(started)
		<-finish
		return nil
	})
	must(t, node.Send(t.Context(), cluster.Any(), job{}))
	<-started
	closed := make(chan struct{})
	go func() {
		_ = node.Close()
		close(closed)
	}()
	const most = 10 * time.Second
	select {
	case <-closed:
	case <-time.After(most):
		t.Errorf("Close has not returned after %v", most)
	}
	close(finish)
	<-closed
}

// An idle node leaves while NATS is away. It has 15 seconds to do so, and gives up
// within two, because it has nothing to finish.
func TestLeaveWithoutNATS(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	srv, err := embedded.Start(t.Context(), embedded.Config{Addr: "127.0.0.1:0"})
	must(t, err)
	node := join(t, srv.ClientURL(), "a", nil)
	must(t, srv.Close())
	await(t, "the node is disconnected", func() bool { return !node.Status().Connected })

	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	begin := time.Now()
	err = node.Leave(ctx)
	if took := time.Since(begin); err == nil || took > 8*time.Second {
		t.Errorf("Leave took %v and returned %v", took.Round(100*time.Millisecond), err)
	}
}

// An operator stops machines until the last one has no quorum: its NATS server answers, but stores nothing. Its idle
// node, which also leads, does not wait until the context of Leave ends. If no other node stays, nothing is wrong.
func TestLeaveWithoutAQuorum(t *testing.T) {
	t.Parallel()
	for name, alone := range map[string]bool{"another node stays": false, "the last node": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := natstest.StartCluster(t, 3).Servers
			node := newNode(t, dial(t, servers[0].URL()), "a", (&runs{}).handle)
			leads := make(chan struct{})
			cluster.Lead(node, "billing", func(ctx context.Context, _ cluster.Term) error {
				close(leads)
				<-ctx.Done()
				return ctx.Err()
			})
			must(t, node.Join(t.Context()))
			<-leads
			other := join(t, servers[0].URL(), "b", nil)
			must(t, node.Wait(t.Context(), func(v cluster.View) bool { return len(v.Members) == 2 }))
			if alone {
				must(t, other.Leave(t.Context()))
				must(t, node.Wait(t.Context(), func(v cluster.View) bool { return len(v.Members) == 1 }))
			}
			servers[1].Kill()
			servers[2].Kill()

			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			begin := time.Now()
			err := node.Leave(ctx)
			took := time.Since(begin).Round(100 * time.Millisecond)
			t.Logf("Leave took %v and returned %v", took, err)
			told := err == nil
			if told != alone || !alone && (!errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "NATS does not accept writes")) || took > 20*time.Second {
				t.Error("that is wrong")
			}
		})
	}
}

// NATS has lost its quorum, and the callers have set no deadline. The errors name what does not answer, not the end of a
// context that nobody knows.
func TestErrorsNameWhatDoesNotAnswer(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3).Servers
	node := join(t, servers[0].URL(), "a", (&runs{}).handle)
	servers[1].Kill()
	servers[2].Kill()
	ctx := t.Context()
	namesNATS := regexp.MustCompile("no answer from NATS|NATS has no quorum")
	for verb, do := range map[string]func() error{
		"Check":    func() error { return node.Check(ctx) },
		"Holder":   func() error { _, err := node.Holder(ctx, "billing"); return err },
		"Holders":  func() error { _, err := node.Holders(ctx); return err },
		"Overview": func() error { _, err := node.Overview(ctx); return err },
		"Lock": func() error {
			return node.Lock(ctx, "billing", func(context.Context, cluster.Term) error { return nil }, cluster.WaitAtMost(0))
		},
	} {
		err := do()
		if errors.Is(err, context.DeadlineExceeded) && !namesNATS.MatchString(err.Error()) {
			t.Errorf("%s: %v", verb, err)
		}
	}
}

// Ten nodes without a name join. Half of them are closed, the others crash. None of
// them will come back under the name that it made up, so none leaves a consumer that
// the server keeps for long.
func TestNodesWithoutANameLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	const n, long = 10, 15 * time.Minute
	url := memory(t)
	nc := dial(t, url)
	var ran runs
	joinOver(t, nc, "stays", ran.handle)
	js, err := jetstream.New(nc)
	must(t, err)
	kept := func() (count int) { // how many consumers stay for long
		for stream := range js.ListStreams(t.Context()).Info() {
			s, err := js.Stream(t.Context(), stream.Config.Name)
			must(t, err)
			for c := range s.ListConsumers(t.Context()).Info() {
				if idle := c.Config.InactiveThreshold; idle == 0 || idle > long {
					count++
				}
			}
		}
		return count
	}
	before := kept()
	for i := range n {
		nc := dial(t, url)
		node := joinOver(t, nc, "", ran.handle)
		if i%2 == 0 {
			must(t, node.Close())
		}
		nc.Close()
	}
	if !within(10*time.Second, func() bool { return kept() <= before }) {
		t.Errorf("%d nodes left %d consumers for more than %v", n, kept()-before, long)
	}
}

// Each of four accounts has a limit, as accounts of managed NATS have. A node joins
// in each of them and sends a message to itself. That works, or the error says what
// to do.
func TestAccountsWithLimits(t *testing.T) {
	t.Parallel()
	limits := []string{"max_consumers: 1000", "max_bytes_required: true", "disk_max_stream_bytes: 100M", "max_ack_pending: 100"}
	accounts := []string{
		"OPEN { jetstream: enabled, users: [ { user: open, password: p } ] }",
		"SYS { users: [ { user: sys, password: p } ] }",
	}
	for i, l := range limits {
		accounts = append(accounts, fmt.Sprintf("A%d { jetstream { max_file: 10G, %s }, users: [ { user: u%d, password: p } ] }", i, l, i))
	}
	server := natstest.Start(t, natstest.ConfigText(
		"accounts {\n"+strings.Join(accounts, "\n")+"\n}\nsystem_account: SYS\nno_auth_user: open"))
	// An error helps if it names a field of Config or a command.
	help := regexp.MustCompile(`Config\.[A-Z]|nats (stream|consumer|account|server) `)
	for i, l := range limits {
		nc := dial(t, server.URL(), nats.UserInfo(fmt.Sprint("u", i), "p"))
		if err := works(t, nc); err != nil && !help.MatchString(err.Error()) {
			t.Errorf("%s: %v", l, err)
		}
	}
}

// works tells why a node cannot join and handle a message.
func works(t *testing.T, nc *nats.Conn) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	done := make(chan struct{}, 1)
	node := newNode(t, nc, "a", func(context.Context, *cluster.Msg[job]) error {
		done <- struct{}{}
		return nil
	})
	if err := node.Join(ctx); err != nil {
		return err
	}
	if err := node.Send(ctx, cluster.Any(), job{}); err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the message does not arrive: %w", ctx.Err())
	}
}

// A node sets metadata that is too large. Then it is closed while a goroutine waits
// for a change of its view. errors.Is finds both reasons.
func TestReasonsAreFoundInErrors(t *testing.T) {
	t.Parallel()
	node := join(t, memory(t), "a", nil)
	if err := node.SetMetadata(t.Context(), map[string]string{"key": strings.Repeat("x", 65<<10)}); !errors.Is(err, cluster.ErrTooLarge) {
		t.Errorf("ErrTooLarge is not found in %v", err)
	}
	waiting, ended := make(chan struct{}), make(chan error)
	begun := sync.OnceFunc(func() { close(waiting) })
	go func() {
		ended <- node.Wait(t.Context(), func(cluster.View) bool { begun(); return false })
	}()
	<-waiting
	must(t, node.Close())
	if err := <-ended; !errors.Is(err, cluster.ErrClosed) {
		t.Errorf("ErrClosed is not found in %v", err)
	}
}
