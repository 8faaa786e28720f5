//go:build long

package released_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// TestLoadedClusterIsUpdatedAndRolledBack takes the steps of the changelog and no others, on three copies that embed their
// servers and submit work all the time. The previous release has its own version of nats-server.
func TestLoadedClusterIsUpdatedAndRolledBack(t *testing.T) {
	natstest.Slow(t)
	oldProgram := must(t, func() (string, error) {
		return newVersion(previous.commit, previous.api, releasedDeps).build("testdata/loaded")
	})
	newProgram := must(t, func() (string, error) { return current.build("testdata/loaded") })
	command := buildCommand(t)

	for name, base := range map[string]spec{
		"servers of 1 GiB":       {MaxStore: 1 << 30},
		"restricted permissions": {Restricted: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLoadedCluster(t, base)
			c.startAll(t, oldProgram, "seats")

			c.roll(t, newProgram, "seats", "carts") // The new version creates the second store.
			out, err := exec.CommandContext(bounded(t), command, "streams", "upgrade", "--server", c.url, "--cluster", "shop").CombinedOutput()
			if err != nil || !strings.Contains(string(out), "--discard=old") {
				t.Fatalf("catga streams upgrade: %v, want the step for a rollback\n%s", err, out)
			}
			c.awaitLoad(t)

			prepareRollback(t, c.url)
			c.roll(t, oldProgram, "seats", "carts")
			c.requireNoLoss(t)
		})
	}
}

// buildCommand returns the path of the working tree's catga command.
func buildCommand(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "catga.exe")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", path, "./cmd/catga")
	build.Dir = must(t, releasetest.Root)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", build, err, out)
	}
	return path
}

// loadedCluster is three copies of testdata/loaded, which share a ledger.
type loadedCluster struct {
	url    string // for an operator
	ledger string
	specs  [3]spec
	copies [3]*process
}

func newLoadedCluster(t *testing.T, base spec) *loadedCluster {
	t.Helper()
	dir, addrs := t.TempDir(), natstest.Addrs(t, 6)
	c := &loadedCluster{url: "nats://operator:secret@" + addrs[0], ledger: filepath.Join(dir, "ledger")}
	for i := range c.specs {
		s := base
		s.ID = fmt.Sprint("n", i+1)
		s.Dir = filepath.Join(dir, s.ID)
		s.Addr = addrs[i]
		s.Route = addrs[3+i]
		s.Peers = []string{"n1=" + addrs[3], "n2=" + addrs[4], "n3=" + addrs[5]}
		s.Ledger = c.ledger
		c.specs[i] = s
	}
	return c
}

func (c *loadedCluster) startCopy(t *testing.T, i int, program string, stores []string) {
	t.Helper()
	c.specs[i].Stores = stores
	c.copies[i] = start(t, program, c.specs[i])
}

func (c *loadedCluster) startAll(t *testing.T, program string, stores ...string) {
	t.Helper()
	for i := range c.copies {
		c.startCopy(t, i, program, stores)
	}
	for _, p := range c.copies {
		p.await(t, "joined")
	}
	c.awaitLoad(t)
}

// roll replaces one copy at a time.
func (c *loadedCluster) roll(t *testing.T, program string, stores ...string) {
	t.Helper()
	for i := range c.copies {
		c.copies[i].leave(t)
		c.startCopy(t, i, program, stores)
		c.copies[i].await(t, "joined")
		c.awaitLoad(t)
	}
}

// awaitLoad waits until every operation of every copy has succeeded ten more times.
func (c *loadedCluster) awaitLoad(t *testing.T) {
	t.Helper()
	operations := 0
	for _, s := range c.specs {
		operations += 6 + 2*len(s.Stores)
	}

	earlier := len(c.readLedger(t, "accepted"))
	pollLedger(t, func() error {
		counts := map[string]int{}
		for _, id := range c.readLedger(t, "accepted")[earlier:] {
			counts[id[:strings.LastIndex(id, ".")]]++
		}
		if len(counts) < operations || slices.Min(slices.Collect(maps.Values(counts))) < 10 {
			return fmt.Errorf("successful calls: %v, want 10 for each of %d operations", counts, operations)
		}
		return nil
	})
}

// requireNoLoss ends the load, and waits until all accepted work is done.
func (c *loadedCluster) requireNoLoss(t *testing.T) {
	t.Helper()
	for _, p := range c.copies {
		p.run(t, "stop")
	}
	c.copies[0].run(t, "list")

	accepted := c.readLedger(t, "accepted")
	done := map[string]bool{}
	pollLedger(t, func() error {
		for _, id := range c.readLedger(t, "done") {
			done[id] = true
		}
		missing := slices.DeleteFunc(slices.Clone(accepted), func(id string) bool { return done[id] })
		if len(missing) > 0 {
			return fmt.Errorf("%d of %d are not done, such as %v", len(missing), len(accepted), missing[:min(len(missing), 10)])
		}
		return nil
	})

	repeats := len(c.readLedger(t, "done")) - len(done)
	failed := c.readLedger(t, "failed")
	t.Logf("%d accepted and done, %d repeats, %d failed calls: %v", len(accepted), repeats, len(failed), failed[:min(len(failed), 10)])
}

// pollLedger waits until check returns nil.
func pollLedger(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", limit, err)
		}
		time.Sleep(200 * time.Millisecond) // Reading the ledger more often would take CPU time from the cluster.
	}
}

// readLedger returns the rest of each complete line that begins with what.
func (c *loadedCluster) readLedger(t *testing.T, what string) (ids []string) {
	t.Helper()
	data := must(t, func() ([]byte, error) { return os.ReadFile(c.ledger) })
	for line := range strings.Lines(string(data)) {
		line, isComplete := strings.CutSuffix(line, "\n")
		if id, matches := strings.CutPrefix(line, what+" "); matches && isComplete {
			ids = append(ids, id)
		}
	}
	return ids
}
