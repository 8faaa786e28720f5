//go:build long

package comparison

import (
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// A build is the version of Catga that the service links.
type build string

const (
	previous build = "previous"
	current  build = "current"
)

// fleet controls the copies of the service during one week.
type fleet struct {
	*journal
	setup
	t        *testing.T
	programs map[build]string
	running  map[int]*natstest.Child
	lastID   int

	// These apply to the copies that start from now on.
	build     build
	schedules [3]string // the spec that each copy declares
}

func (f *fleet) listRunning() []int { return slices.Sorted(maps.Keys(f.running)) }

func (f *fleet) start(index int) {
	node := nodeID(index)
	author := f.build
	cmd := exec.Command(f.programs[author], "-schedule="+f.schedules[index])
	cmd.Env = slices.Concat(os.Environ(), []string{"NATS_URL=", "CATGA_NAME=" + node}, f.environments[index])
	cmd.Stderr = f.t.Output()

	f.logf("%s starts", node)
	f.running[index] = natstest.SpawnJSON(f.t, cmd, func(e event) { f.record(node, author, e) })
}

// startNewCluster starts all copies, and waits for the call of OnMissedBroadcasts that follows a node's first Join.
func (f *fleet) startNewCluster() {
	for i := range f.environments {
		f.start(i)
	}
	f.settle()
	f.await("each new node calls OnMissedBroadcasts", func() bool {
		return f.countInStep("hook OnMissedBroadcasts") >= len(f.running)
	})
}

// tearDown collects the counters of all copies, and kills them.
func (f *fleet) tearDown() {
	for i := range f.running {
		f.command(i, "count")
	}

	f.beginStep(teardown, 0)
	for _, child := range f.running {
		child.Kill()
	}
	clear(f.running)
}

func (f *fleet) awaitExit(index int) {
	if err := f.running[index].Wait(); err != nil {
		f.t.Fatalf("%s: %s has not exited cleanly: %v", f.step, nodeID(index), err)
	}
	f.logf("%s has exited", nodeID(index))
	delete(f.running, index)
}

func (f *fleet) terminate(index int) { f.running[index].Terminate() }

func (f *fleet) kill(index int) {
	f.command(index, "count")
	f.running[index].Kill()
}

// replace stops a copy while it runs a handler and another copy sends work, and starts it again.
func (f *fleet) replace(index int, stop func(index int)) {
	held := f.beginRound(index, "hold")
	f.awaitEvent(event{Operation: "hold", ID: held.id, Text: "started"})
	f.awaitCalls(held)
	rounds := []round{held}

	f.logf("%s stops", nodeID(index))
	stop(index)
	if neighbor := (index + 1) % len(f.environments); neighbor != index {
		traffic := f.beginRound(neighbor, trafficOperations...)
		f.awaitCalls(traffic)
		rounds = append(rounds, traffic)
	}
	f.awaitExit(index)
	f.settle()
	if index == 0 && len(f.running) > 0 { // Once per step is enough, because it waits for an absent server.
		f.command(1, "inspect")
	}

	f.start(index)
	f.settle()
	for _, r := range rounds {
		f.awaitEffects(r)
	}
}

func (f *fleet) replaceAll() {
	for i := range f.environments {
		f.replace(i, f.terminate)
	}
}

// replaceLeader makes the leader function of the service return.
func (f *fleet) replaceLeader() {
	f.command(f.findLeader(), "resign")
	f.await("a new leader starts", func() bool { return f.countInStep("leader started") > 0 })
}

func (f *fleet) findLeader() int {
	node := f.findLastReporter("leader started")
	return slices.IndexFunc(f.listRunning(), func(i int) bool { return nodeID(i) == node })
}

// settle waits until the members, the sessions, the tasks and the leader of each copy agree with the running copies.
func (f *fleet) settle() {
	var nodes []string
	for _, i := range f.listRunning() {
		nodes = append(nodes, nodeID(i))
	}
	for _, i := range f.listRunning() {
		f.command(i, "settle", nodes...)
	}
}

func (f *fleet) command(index int, name string, args ...string) {
	f.running[index].Send(name + " " + strings.Join(args, " "))
	f.running[index].Await("done " + name)
}

// await has a timeout that only ends a week that hangs. The benchmarks measure how long a failover takes.
func (f *fleet) await(what string, isDone func() bool) {
	const timeout = 3 * time.Minute
	for start := time.Now(); !isDone(); {
		if time.Since(start) > timeout {
			f.t.Fatalf("%s: not within %v: %s", f.step, timeout, what)
		}
		time.Sleep(20 * time.Millisecond) // The journal is polled.
	}
}
