//go:build long

package story

import (
	"encoding/json"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// A build is the version of Catga that the service links.
type build string

const (
	previous build = "previous"
	current  build = "current"
)

// serviceSpec is described in the service.
type serviceSpec struct {
	IsCompared               bool
	HasOldFeatures           bool
	Schedule                 string
	HTTPAddr, NameServer     string
	Certificate, Credentials string
}

// A process is a running copy of the service.
type process struct {
	*natstest.Child
	name, url string
}

// fleet starts and stops the copies of the service during one week.
type fleet struct {
	*journal
	setup
	t        *testing.T
	programs map[build]string
	lastID   atomic.Int64

	// These apply to the copies that start from now on.
	build      build
	adjustSpec func(index int, spec *serviceSpec)

	mu      sync.Mutex // The traffic and the monitor read running, which only the test's goroutine changes.
	running map[int]*process
}

func newFleet(t *testing.T, programs map[build]string) *fleet {
	log := must(os.Create(filepath.Join(t.ArtifactDir(), "events.log")))
	t.Cleanup(func() { _ = log.Close() })
	return &fleet{journal: newJournal(log), t: t, programs: programs, running: map[int]*process{}}
}

func buildService(t *testing.T, commit string) string {
	program, err := releasetest.BuildProgram(t.TempDir(), commit, "", "testdata/service")
	if err != nil {
		t.Fatal(err)
	}
	return program
}

func (f *fleet) newID() string { return strconv.FormatInt(f.lastID.Add(1), 10) }

// start starts copies concurrently. It waits until those with an HTTP port are ready, as Kubernetes would.
func (f *fleet) start(indexes ...int) {
	f.t.Helper()
	starting := map[int]*process{}
	for _, i := range indexes {
		starting[i] = f.spawn(i)
	}

	for i, p := range starting {
		if p.url != "" {
			f.awaitReady(p)
		}
		f.mu.Lock()
		f.running[i] = p
		f.mu.Unlock()
	}
}

func (f *fleet) spawn(index int) *process {
	spec, env := f.configure(index)
	f.adjustSpec(index, &spec)
	p := &process{name: nodeID(index)}
	if p.name == "" {
		p.name = "extra-" + f.newID()
	}
	if spec.HTTPAddr != "" {
		p.url = "http://" + spec.HTTPAddr
	}

	author := f.build
	cmd := exec.Command(f.programs[author], string(must(json.Marshal(spec))))
	cmd.Args[0] = "shop" // Anonymous nodes are named after their program.
	cmd.Env = slices.Concat(os.Environ(), []string{"CATGA_NAME=" + nodeID(index)}, env)
	cmd.Stderr = io.MultiWriter(f.t.Output(), f.journal)

	f.logf("%s starts", p.name)
	p.Child = natstest.SpawnJSON(f.t, cmd, func(e event) { f.record(p.name, author, e) })
	return p
}

func (f *fleet) awaitReady(p *process) {
	f.t.Helper()
	err := poll(time.Minute, func() error {
		if p.Exited() {
			f.t.Fatalf("%s has exited: %v", p.name, p.Wait())
		}
		_, err := get(p.url + "/ready")
		return err
	})
	if err != nil {
		f.t.Fatalf("%s is not ready: %v", p.name, err)
	}
	f.logf("%s is ready", p.name)
}

// stop shuts copies down concurrently, and waits until they have exited.
func (f *fleet) stop(indexes ...int) {
	f.t.Helper()
	var stopping []*process
	for _, i := range indexes {
		stopping = append(stopping, f.remove(i))
	}

	time.Sleep(500 * time.Millisecond) // This is the preStop hook, during which the last requests arrive.
	for _, p := range stopping {
		f.terminate(p)
	}
	for _, p := range stopping {
		f.awaitExit(p)
	}
}

// remove takes a copy out of service, without stopping it.
func (f *fleet) remove(index int) *process {
	f.mu.Lock()
	defer f.mu.Unlock()

	p := f.running[index]
	delete(f.running, index)
	return p
}

func (f *fleet) terminate(p *process) {
	f.logf("%s gets SIGTERM", p.name)
	p.Terminate()
}

func (f *fleet) kill(p *process) {
	p.command("count")
	f.logf("%s is killed", p.name)
	p.Kill()
}

func (f *fleet) awaitExit(p *process) {
	f.t.Helper()
	if err := p.Wait(); err != nil {
		f.t.Fatalf("%s: %s has not exited cleanly: %v", f.step, p.name, err)
	}
	f.logf("%s has exited", p.name)
}

// listRunning returns the copies in the order of their indexes.
func (f *fleet) listRunning() (all []*process) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, i := range slices.Sorted(maps.Keys(f.running)) {
		all = append(all, f.running[i])
	}
	return all
}

func (p *process) command(name string, args ...string) {
	p.Send(name + " " + strings.Join(args, " "))
	p.Await("done " + name)
}

// poll calls check until it succeeds, and returns its last error after the timeout.
func poll(timeout time.Duration, check func() error) error {
	deadline := time.Now().Add(timeout)
	for {
		err := check()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(100 * time.Millisecond) // Other processes announce their state in no event.
	}
}
