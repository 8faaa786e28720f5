//go:build unix

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

// maxMachines is the number of machines of a shop, of which it usually uses the first three.
const maxMachines = 5

// shop is some processes, each with an embedded NATS server.
type shop struct {
	t *testing.T
	// These are the addresses of each machine.
	httpAddrs, peerAddrs, natsAddrs []string

	envs  [][]string // by machine; a later entry overrides an earlier one
	nodes []*exec.Cmd
}

// newShop returns standalone machines on which nothing runs yet.
func newShop(t *testing.T) *shop {
	t.Helper()
	addrs := slices.Collect(slices.Chunk(natstest.Addrs(t, 3*maxMachines), maxMachines))
	s := &shop{t: t, httpAddrs: addrs[0], peerAddrs: addrs[1], natsAddrs: addrs[2], nodes: make([]*exec.Cmd, maxMachines)}
	for i := range s.nodes {
		s.envs = append(s.envs, []string{
			fmt.Sprint("CATGA_NAME=orders-", i+1), "CATGA_DIR=" + t.TempDir(), "PASSWORD=secret",
			"HTTP_ADDR=" + s.httpAddrs[i], "CATGA_ADDR=" + s.natsAddrs[i],
		})
	}
	return s
}

// listPeers returns the variable that makes the first machines a cluster.
func (s *shop) listPeers(machines int) string {
	return "CATGA_PEERS=" + strings.Join(s.peerAddrs[:machines], ",")
}

// startCluster starts three machines as a cluster, with further variables.
func (s *shop) startCluster(env ...string) {
	s.t.Helper()
	s.startMachines(append(env, s.listPeers(3)), 0, 1, 2)
}

// startMachines starts machines with further variables, and waits until they are ready.
func (s *shop) startMachines(env []string, machines ...int) {
	s.t.Helper()
	for _, i := range machines {
		s.envs[i] = slices.Concat(s.envs[i], env)
		s.start(i)
	}
	for _, i := range machines {
		s.ready(i)
	}
}

func (s *shop) start(i int) { s.launch(i, natstest.Command(s.t.Context())) }

// launch runs a program on a machine.
func (s *shop) launch(i int, cmd *exec.Cmd) {
	cmd.Env = append(cmd.Env, s.envs[i]...)
	if slices.ContainsFunc(s.envs[i], func(v string) bool { return strings.HasPrefix(v, "CATGA_PEERS=") }) {
		cmd.Env = append(cmd.Env, "CATGA_PEER_ADDR="+s.peerAddrs[i])
	}
	cmd.Stderr = s.t.Output()
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = cmd.Wait() })
	s.nodes[i] = cmd
}

// ready waits until a process accepts requests.
func (s *shop) ready(i int) {
	s.t.Helper()
	deadline := time.Now().Add(2 * time.Minute) // A growth or a replacement needs several elections.
	for tick := time.Tick(50 * time.Millisecond); ; <-tick {
		_, err := s.request(s.t.Context(), i, "GET", "/health/ready", "", "")
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("machine %d is not ready: %v", i+1, err)
		}
	}
}

// end stops a process and returns its exit status.
func (s *shop) end(i int, sig syscall.Signal) error {
	_ = s.nodes[i].Process.Signal(sig)
	return s.nodes[i].Wait()
}

// request returns the body of the response, and an error if its status reports a failure.
func (s *shop) request(ctx context.Context, i int, method, path, key, body string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "http://"+s.httpAddrs[i]+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(data))
	}
	return data, err
}

// requestWithRetries repeats a request like a real client, trying each process in turn.
func (s *shop) requestWithRetries(ctx context.Context, i int, method, path, key, body string) (data []byte, err error) {
	for ; ctx.Err() == nil; i++ {
		if data, err = s.request(ctx, i%3, method, path, key, body); err == nil {
			return data, nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	return nil, errors.Join(context.Cause(ctx), err)
}

// Customers keep ordering while the processes are killed, paused and restarted in turn. Every order that got a 201 exists
// once with its steps in order, and each customer's orders are handled sequentially.
func TestOrdersSurvive(t *testing.T) {
	natstest.Scenario(t)
	s := newShop(t)
	s.startCluster()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	if _, err := s.requestWithRetries(ctx, 0, "PUT", "/prices/tea", "", "350"); err != nil {
		t.Fatal(err)
	}
	refuse(t, s)
	load := s.startLoad(ctx, make([]int, 10), 0)

	_ = s.end(0, syscall.SIGKILL)
	s.start(0)
	s.ready(0)
	if err := s.nodes[1].Process.Signal(syscall.SIGSTOP); err != nil {
		t.Error(err)
	}
	time.Sleep(7 * time.Second) // The pause must last until the work has failed over.
	if err := s.nodes[1].Process.Signal(syscall.SIGCONT); err != nil {
		t.Error(err)
	}
	s.ready(1)
	if err := s.end(2, syscall.SIGTERM); err != nil {
		t.Errorf("a soft stop: %v", err)
	}
	s.start(2)
	s.ready(2)

	s.checkShipped(ctx, load.stop(t))
}

// A client can repeat its request after the deduplication window.
func TestLateRepeat(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c, s := clustertest.New(t), &service{price: map[string]int{"tea": 350}}
		c.Node("orders-1", func(n *cluster.Node) {
			s.node = n
			if err := s.open(t.Context()); err != nil {
				t.Fatal(err)
			}
			cluster.Register(n, s)
		})
		for range 2 {
			r := httptest.NewRequestWithContext(t.Context(), "POST", "/orders", strings.NewReader(`{"customer": "ann", "item": "tea"}`))
			r.Header.Set("Idempotency-Key", "7")
			s.create(httptest.NewRecorder(), r)
			c.Settle()
			time.Sleep(3 * time.Minute)
		}
		ann, err := s.customers.Get(t.Context(), "ann")
		if err != nil || ann != (customer{Orders: 1, Cents: 350}) {
			t.Errorf("%+v, %v", ann, err)
		}
		o, err := s.orders.Get(t.Context(), "7")
		if want := []string{"received", "paid", "shipped"}; err != nil || !slices.Equal(o.Steps, want) {
			t.Errorf("%+v, %v", o, err)
		}
	})
}

// refuse checks that invalid requests are rejected.
func refuse(t *testing.T, s *shop) {
	t.Helper()
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", "/orders", "", "400"},
		{"POST", "/orders", `{"customer": "ann", "item": "gold"}`, "422"},
		{"PUT", "/prices/tea", "cheap", "400"},
		{"GET", "/orders/none", "", "404"},
		{"POST", "/cluster/api/v1/kinds/order.pay/pause", "", "40"}, // without the password
	} {
		if _, err := s.request(t.Context(), 0, c.method, c.path, "", c.body); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s %s: %v, want %s", c.method, c.path, err, c.want)
		}
	}
}
