//go:build unix

package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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
	cmd.Env = append(os.Environ(), "NATS_URL=nats://"+strings.Join(o.natsAddrs[:3], ",nats://"))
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

// emptyDisk gives a machine that is not running an empty Dir.
func (s *shop) emptyDisk(i int) { s.envs[i] = append(s.envs[i], "CATGA_DIR="+s.t.TempDir()) }

// lose kills machines, and gives their successors empty disks.
func (s *shop) lose(machines ...int) {
	for _, i := range machines {
		_ = s.end(i, syscall.SIGKILL)
		s.emptyDisk(i)
	}
}

// stopGracefully stops machines at the same time.
func (s *shop) stopGracefully(machines ...int) {
	s.t.Helper()
	for _, i := range machines {
		_ = s.nodes[i].Process.Signal(syscall.SIGTERM) // Wait reports a process that has exited.
	}
	for _, i := range machines {
		if err := s.nodes[i].Wait(); err != nil {
			s.t.Fatalf("stop machine %d: %v", i+1, err)
		}
	}
}

// life is the state of TestWholeLife. Its methods follow the numbered procedures of docs/embedded.md and docs/backups.md.
type life struct {
	operator
	load    *load
	backups string // the directory of the periodic backups
}

const orderInterval = 200 * time.Millisecond

// An operator with only this program and the catga command takes a shop through everything that can happen to it, while
// customers keep ordering.
func TestWholeLife(t *testing.T) {
	natstest.Slow(t)
	l := &life{operator: newOperator(newShop(t)), backups: t.TempDir()}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	for _, step := range []struct {
		name string
		run  func(context.Context)
	}{
		{"start alone", l.startAlone},
		{"grow from one server to three", l.growToThree},
		{"replace a machine", l.replaceMachine},
		{"rolling restart", func(context.Context) { l.restartInTurn(nil) }},
		{"lost quorum", l.loseQuorum},
		{"restore embedded servers", l.loseEverything},
		{"grow from three servers to five", l.growToFive},
		{"shrink to three", l.shrinkToThree},
		{"shrink to one", l.shrinkToOne},
		{"move to external NATS", l.moveToExternalNATS},
	} {
		t.Log("step:", step.name)
		step.run(ctx)
	}
	l.checkShipped(ctx, l.load.stop(t))
}

func (l *life) startAlone(ctx context.Context) {
	l.start(0)
	if _, err := l.requestWithRetries(ctx, 0, "PUT", "/prices/tea", "", "350"); err != nil {
		l.t.Fatal(err)
	}
	l.load = l.startLoad(ctx, make([]int, 4), orderInterval)
	l.load.awaitOrders(l.t, 5)
}

// growToThree grows with a backlog. RestoreFrom stays set from here on.
func (l *life) growToThree(ctx context.Context) {
	l.run(ctx, "pause", "order.ship")
	l.load.awaitOrders(l.t, 10)
	l.stopGracefully(0)
	for i := range l.envs {
		l.envs[i] = append(l.envs[i], "CATGA_OPERATOR_PASSWORD=secret", "BACKUP_DIR="+l.backups, "CATGA_RESTORE_FROM="+l.backups)
	}
	l.startCluster("CATGA_GROW=true")
	natstest.Eventually(l.t, "the first daily backup exists", func() bool {
		found, _ := filepath.Glob(filepath.Join(l.backups, "shop-*Z")) // The pattern is valid.
		return len(found) > 0
	})
	l.load.awaitOrders(l.t, 5)
	l.run(ctx, "resume", "order.ship")
}

func (l *life) replaceMachine(ctx context.Context) {
	l.lose(0)
	l.awaitOutput(ctx, "orders-1", "status")
	l.load.awaitOrders(l.t, 2)
	l.startMachines([]string{"CATGA_NAME=orders-6"}, 0)
	l.run(ctx, "remove", "orders-1", "--yes", "--user", "operator", "--password", "secret")
	l.run(ctx, "retire", "orders-1", "--yes", "--mail", "reroute")
}

func (l *life) restartInTurn(env []string) {
	for i := range 3 {
		l.stopGracefully(i)
		l.startMachines(env, i)
		l.load.awaitOrders(l.t, 2)
	}
}

// loseQuorum loses two disks, and the remaining server restarts before they are replaced. The load pauses, because the last
// writes may be on those two disks only.
func (l *life) loseQuorum(ctx context.Context) {
	accepted := l.load.stop(l.t)
	l.checkShipped(ctx, accepted)
	l.lose(1, 2)
	l.awaitOutput(ctx, "quorum", "status")
	_ = l.end(0, syscall.SIGKILL)
	l.start(0)
	l.awaitOutput(ctx, "quorum", "doctor")
	l.startMachines(nil, 1, 2)
	l.ready(0)
	l.resumeLoad(ctx, accepted)
}

// resumeLoad checks the orders that must have survived, before the customers continue after them.
func (l *life) resumeLoad(ctx context.Context, accepted []int) {
	l.checkShipped(ctx, accepted)
	l.load = l.startLoad(ctx, accepted, orderInterval)
	l.load.awaitOrders(l.t, 3)
}

// loseEverything backs up under load. The customers repeat their later orders afterwards.
func (l *life) loseEverything(ctx context.Context) {
	beforeBackup := l.load.countAccepted()
	l.run(ctx, "backup", filepath.Join(l.backups, "manual"))
	l.load.awaitOrders(l.t, 2)
	l.load.stop(l.t)
	l.lose(0, 1, 2)
	l.awaitOutput(ctx, "manual is intact", "restore", "--check", l.backups)
	l.startCluster()
	l.awaitOutput(ctx, "report.make", "schedules")
	l.resumeLoad(ctx, beforeBackup)
}

func (l *life) growToFive(ctx context.Context) {
	five := []string{l.listPeers(5)}
	l.startMachines(five, 3, 4)
	l.awaitOutput(ctx, "replicate 5", "doctor")
	l.run(ctx, "replicate", "5")
	l.restartInTurn(five)

	l.t.Log("two of five machines can fail")
	_ = l.end(1, syscall.SIGKILL)
	_ = l.end(2, syscall.SIGKILL)
	l.load.awaitOrders(l.t, 3)
	l.startMachines(nil, 1, 2)
}

// takeFinalBackup stops the machines while the customers keep trying, so no order that got a 201 may be missing later.
func (l *life) takeFinalBackup(ctx context.Context, machines ...int) (dir string) {
	l.stopGracefully(machines...)
	for _, i := range machines {
		l.launch(i, l.command(ctx, "serve"))
	}
	dir = filepath.Join(l.t.TempDir(), "final")
	l.awaitOutput(ctx, "report.make", "schedules")
	l.run(ctx, "backup", dir)
	l.stopGracefully(machines...)
	for _, i := range machines {
		l.emptyDisk(i)
	}
	return dir
}

func (l *life) shrinkToThree(ctx context.Context) {
	l.startCluster("CATGA_RESTORE_FROM=" + l.takeFinalBackup(ctx, 0, 1, 2, 3, 4))
	l.retire(ctx, "orders-4", "orders-5")
}

func (l *life) shrinkToOne(ctx context.Context) {
	final := l.takeFinalBackup(ctx, 0, 1, 2)
	l.envs[0] = slices.DeleteFunc(l.envs[0], func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains([]string{"CATGA_PEERS", "CATGA_GROW", "CATGA_OPERATOR_PASSWORD"}, name)
	})
	l.startMachines([]string{"CATGA_RESTORE_FROM=" + final}, 0)
	l.retire(ctx, "orders-2", "orders-3")
}

func (l *life) retire(ctx context.Context, nodes ...string) {
	for _, node := range nodes {
		l.awaitOutput(ctx, "is retired", "retire", node, "--yes", "--mail", "reroute") // One that left after the quorum has a lease.
	}
	l.load.awaitOrders(l.t, 3)
}

func (l *life) moveToExternalNATS(ctx context.Context) {
	final := l.takeFinalBackup(ctx, 0)
	url := natstest.StartCluster(l.t, 3).URL()
	l.run(ctx, "restore", final, "--server", url)
	l.startMachines([]string{"NATS_URL=" + url}, 0, 1)
	l.load.awaitOrders(l.t, 3)
}
