//go:build long

package released_test

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// store makes the first node store everything that can wait, and returns the fence of a lock that the node keeps.
func store(t *testing.T, nodes ...*process) (fence int) {
	t.Helper()
	if nodes[0].api >= secondAPI {
		nodes[0].run(t, "fill")
	}
	others := []string{"store"}
	for _, p := range nodes[1:] {
		others = append(others, p.id)
	}
	nodes[0].do(t, others...)
	fence = number(t, nodes[0].await(t, "locked"))
	nodes[0].await(t, "did")
	return fence
}

// open makes a node look after what store has left. Its lock must have a higher fence.
func open(t *testing.T, p *process, fence int) {
	t.Helper()
	p.do(t, "open")
	if got := number(t, p.await(t, "locked")); got <= fence {
		t.Errorf("fence %d follows %d", got, fence)
	}
	p.await(t, "did")
	if p.api >= secondAPI {
		p.run(t, "verify")
	}
}

func number(t *testing.T, text string) int {
	t.Helper()
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestStoredDataIsHandled kills the nodes of a release in the middle of their work, together with their embedded
// servers. Current nodes open the same directories and finish the work.
func TestStoredDataIsHandled(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	forEachRelease(t, firstAPI, func(t *testing.T, release *version) {
		// The first two releases embed the same older nats-server, so one of them is enough to check that its files can
		// be read. The others embed that of the working tree.
		if release == second {
			release = newVersion(releasetest.Second, secondAPI, releasedDeps)
		}
		for _, servers := range []int{1, 3} {
			t.Run(fmt.Sprintf("%d servers", servers), func(t *testing.T) {
				t.Parallel()
				restartOnStoredData(t, servers, release, current)
			})
		}
	})
}

// TestStoredDataSurvivesARollback lets the previous release finish the work in the directories of current nodes.
func TestStoredDataSurvivesARollback(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprintf("%d servers", servers), func(t *testing.T) {
			if servers > 1 {
				natstest.Slow(t)
			}
			t.Parallel()
			restartOnStoredData(t, servers, current, previous)
		})
	}
}

// clusterPermits is a semaphore for the runs with three servers. Unlike the other tests, they are CPU-bound, and eight of
// them on two cores starve each other's elections.
var clusterPermits = make(chan struct{}, runtime.GOMAXPROCS(0))

func restartOnStoredData(t *testing.T, servers int, from, to *version) {
	if servers > 1 {
		clusterPermits <- struct{}{}
		t.Cleanup(func() { <-clusterPermits }) // This runs after the processes have been killed.
	}

	api := min(from.api, to.api)
	dir, addrs := t.TempDir(), natstest.Addrs(t, 6)
	startAll := func(bin string, hold bool) (nodes []*process) {
		for i := range 3 {
			s := spec{ID: fmt.Sprint("n", i+1), Hold: hold, API: api}
			if i < servers {
				s.Dir, s.Addr = filepath.Join(dir, s.ID), addrs[i]
			} else {
				s.URL = "nats://" + addrs[0]
			}
			if servers > 1 {
				s.Route, s.Peers = addrs[3+i], addrs[3:]
			}
			nodes = append(nodes, start(t, bin, s))
		}
		for _, p := range nodes {
			p.await(t, "joined")
		}
		return nodes
	}
	writer, reader := must(t, from.program), must(t, to.program)
	before := startAll(writer, true)
	fence := store(t, before...)
	if api >= sixthAPI {
		awaitTasks(t, before)
	}
	if to == previous {
		prepareRollback(t, "nats://"+addrs[0])
	}
	time.Sleep(2 * time.Second) // A server persists consumer acknowledgments about 100 ms after it receives them.
	for _, p := range before {
		p.kill()
	}
	nodes := startAll(reader, false)
	open(t, nodes[0], fence)
	handled(t, stored(api, "n1", "n2", "n3"), nodes...)
	if api >= sixthAPI {
		awaitTasks(t, nodes)
		checkTaskFences(t, mergeLogs(append(before, nodes...)...))
	}
}
