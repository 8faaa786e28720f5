//go:build unix

package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// operator runs the catga command against a shop.
type operator struct {
	*shop
	binary string
}

func newOperator(s *shop) operator {
	s.t.Helper()
	o := operator{s, filepath.Join(s.t.TempDir(), "catga")}
	if out, err := exec.Command("go", "build", "-o", o.binary, "../../cmd/catga").CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	return o
}

func (o operator) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, o.binary, args...)
	cmd.Env = append(os.Environ(), "NATS_URL=nats://"+strings.Join(o.addrs[6:], ",nats://"))
	natstest.EndWithTest(cmd)
	return cmd
}

// run runs a command that must succeed.
func (o operator) run(ctx context.Context, args ...string) {
	o.t.Helper()
	out, err := o.command(ctx, args...).CombinedOutput()
	o.t.Logf("catga %s\n%s", strings.Join(args, " "), out)
	if err != nil {
		o.t.Fatal(err)
	}
}

// awaitOutput repeats a command for up to a minute, until it prints a text.
func (o operator) awaitOutput(ctx context.Context, text string, args ...string) {
	o.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for tick := time.Tick(2 * time.Second); ; <-tick {
		out, _ := o.command(ctx, args...).CombinedOutput() // Findings make the command fail.
		if strings.Contains(string(out), text) {
			return
		}
		if time.Now().After(deadline) {
			o.t.Fatalf("catga %s does not print %q:\n%s", strings.Join(args, " "), text, out)
		}
	}
}

// lose kills a machine, and gives its successor an empty disk.
func (s *shop) lose(i int) {
	_ = s.end(i, syscall.SIGKILL)
	s.envs[i] = append(s.envs[i], "CATGA_DIR="+s.t.TempDir())
}

func (s *shop) stopGracefully(i int) {
	s.t.Helper()
	if err := s.end(i, syscall.SIGTERM); err != nil {
		s.t.Fatalf("stop machine %d: %v", i+1, err)
	}
}

// An operator with only this program and the catga command takes a shop through everything that can happen to it, while
// customers keep ordering.
func TestWholeLife(t *testing.T) {
	natstest.Slow(t)
	const interval = 200 * time.Millisecond
	s := newShop(t)
	catga := newOperator(s)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()

	t.Log("start alone")
	s.start(0)
	if _, err := s.requestWithRetries(ctx, 0, "PUT", "/prices/tea", "", "350"); err != nil {
		t.Fatal(err)
	}
	load := s.startLoad(ctx, make([]int, 4), interval)
	load.awaitOrders(t, 5)

	t.Log("grow to three, with a backlog")
	catga.run(ctx, "pause", "order.ship")
	load.awaitOrders(t, 10)
	s.stopGracefully(0)
	daily := t.TempDir()
	s.startCluster("CATGA_GROW=true", "CATGA_OPERATOR_PASSWORD=secret", "BACKUP_DIR="+daily)
	natstest.Eventually(t, "the first daily backup exists", func() bool {
		found, _ := filepath.Glob(filepath.Join(daily, "shop-*Z")) // The pattern is valid.
		return len(found) > 0
	})
	load.awaitOrders(t, 5)

	t.Log("back up while the backlog drains")
	catga.run(ctx, "resume", "order.ship")
	backup := t.TempDir()
	beforeBackup := load.countAccepted()
	catga.run(ctx, "backup", backup)

	t.Log("lose the first machine")
	s.lose(0)
	catga.awaitOutput(ctx, "orders-1 is down", "status")
	load.awaitOrders(t, 2)

	t.Log("replace it")
	s.envs[0] = append(s.envs[0], "CATGA_NAME=orders-4")
	s.start(0)
	s.ready(0)
	catga.run(ctx, "remove", "orders-1", "--yes", "--user", "operator", "--password", "secret")
	catga.run(ctx, "retire", "orders-1", "--yes", "--mail", "reroute")

	t.Log("restart one at a time")
	for i := range s.nodes {
		s.stopGracefully(i)
		s.start(i)
		s.ready(i)
		load.awaitOrders(t, 2)
	}
	s.checkShipped(ctx, load.stop(t))

	t.Log("lose everything, and restore")
	for i := range s.nodes {
		s.lose(i)
	}
	s.launch(0, catga.command(ctx, "serve", "--peers=", "--grow=false"))
	catga.awaitOutput(ctx, "there is no cluster", "status")
	catga.run(ctx, "restore", backup)
	catga.awaitOutput(ctx, "report.make", "schedules")
	s.stopGracefully(0)
	s.startCluster()
	s.checkShipped(ctx, beforeBackup)

	t.Log("customers repeat their later orders")
	load = s.startLoad(ctx, beforeBackup, interval)
	load.awaitOrders(t, 10)
	s.checkShipped(ctx, load.stop(t))
}
