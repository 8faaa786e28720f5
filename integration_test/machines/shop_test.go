//go:build long

package machines_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// A shop is three copies of a service, written as the manual says, each with an embedded server on a small machine.

const (
	shopEnv = "CATGA_MACHINES_SHOP"

	memoryLimit = 256 << 20
	volumeSize  = 1 << 30
	deviceCount = 30
)

type (
	parcel struct {
		ID   string
		Scan []byte
	}
	invoice struct{ ID string }
	paid    struct{ ID string }
)

func (parcel) Kind() string  { return "parcel" }
func (invoice) Kind() string { return "invoice" }
func (invoice) Returns(int)  {}
func (paid) Kind() string    { return "paid" }

type shopSpec struct {
	machineSpec
	HTTP, RestoreFrom string
}

func shopMain(spec string) int {
	if err := serveShop(spec); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// serveShop prints a line for each message that it has handled, and for each task that it starts.
func serveShop(spec string) error {
	var s shopSpec
	if err := json.Unmarshal([]byte(spec), &s); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	srv, err := embedded.Start(ctx, embedded.Config{
		Name: s.Name, Dir: s.Dir, Addr: s.Addr, RestoreFrom: s.RestoreFrom, MaxStore: volumeSize / 4 * 3,
		Cluster: embedded.Cluster{Name: "shop", Addr: s.Route, Peers: s.Peers},
	})
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: s.Name, Endpoint: s.HTTP})
	if err != nil {
		return err
	}
	record := func(line string) error {
		_, err := fmt.Println(line)
		return err
	}
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[parcel]) error { return record(m.Body.ID) })
	jobs.Handle(node, func(_ context.Context, m *cluster.Msg[invoice]) (int, error) { return 0, record(m.Body.ID) })
	cluster.Subscribe(node, "audit", func(_ context.Context, m *cluster.Msg[paid]) error { return record(m.Body.ID) })
	cluster.HandleCall(node, func(context.Context, *cluster.Msg[ask]) (told, error) { return told{s.Name}, nil })
	var devices []string
	for i := range deviceCount {
		devices = append(devices, fmt.Sprint("device-", i))
	}
	err = cluster.Spread(node, "poll", func(ctx context.Context, device string, _ cluster.Term) error {
		err := record(device)
		<-ctx.Done()
		return err
	}).Set(devices)
	if err != nil {
		return err
	}
	return node.Run(ctx, cluster.HTTPServer{Addr: s.HTTP, Handler: node.Health(), ShutdownDelay: time.Second}.ListenAndServe)
}

// shop supervises the copies.
type shop struct {
	t      *testing.T
	copies []*shopCopy

	mu      sync.Mutex
	printed map[string]int // how often each line was printed
	peak    int            // the most memory of any process, in bytes
}

type shopCopy struct {
	shopSpec
	process *natstest.Child
}

func newShop(t *testing.T) *shop {
	s := &shop{t: t, printed: map[string]int{}}
	ports := natstest.Addrs(t, 3)
	for i, m := range newMachines(t, 3) {
		s.copies = append(s.copies, &shopCopy{machineSpec: m.machineSpec, HTTP: ports[i]})
	}
	return s
}

// start returns when the copies are ready.
func (s *shop) start(copies ...*shopCopy) {
	s.t.Helper()
	for _, c := range copies {
		s.launch(c)
	}
	for _, c := range copies {
		s.await(c.Name+" is ready", c.isReady)
	}
}

func (s *shop) await(what string, isDone func() bool) {
	s.t.Helper()
	for end := time.Now().Add(limit); !isDone(); time.Sleep(100 * time.Millisecond) { // Other processes send no event.
		if time.Now().After(end) {
			s.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (s *shop) launch(c *shopCopy) {
	spec, _ := json.Marshal(c.shopSpec) // Strings always encode.
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), shopEnv+"="+string(spec), "GOGC=100", fmt.Sprint("GOMEMLIMIT=", memoryLimit/10*8))

	var watch sync.WaitGroup
	s.t.Cleanup(watch.Wait) // It runs after the cleanup that kills the process.
	c.process = natstest.SpawnFunc(s.t, cmd, func(line string) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.printed[line]++
	})

	pid := c.process.PID()
	watch.Go(func() { s.watchMemory(pid) })
}

// watchMemory samples the anonymous memory of a process, which a cgroup cannot reclaim, until it exits.
func (s *shop) watchMemory(pid int) {
	for ; ; time.Sleep(20 * time.Millisecond) { // The kernel keeps no peak of it.
		status, _ := os.ReadFile(fmt.Sprint("/proc/", pid, "/status"))
		_, rest, isAlive := strings.Cut(string(status), "RssAnon:")
		var kib int
		if _, err := fmt.Sscan(rest, &kib); err != nil || !isAlive {
			return
		}
		s.mu.Lock()
		s.peak = max(s.peak, kib<<10)
		s.mu.Unlock()
	}
}

// checkLimits fails if a process or a directory has outgrown its machine since the last call.
func (s *shop) checkLimits(phase string) {
	s.t.Helper()
	var largest int64
	for _, c := range s.copies {
		var size int64
		_ = filepath.Walk(c.Dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil { // Files come and go.
				size += info.Size()
			}
			return nil
		})
		largest = max(largest, size)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.t.Logf("%s: a peak of %d MiB of memory, and %d MiB on disk", phase, s.peak>>20, largest>>20)
	if s.peak > memoryLimit || largest > volumeSize {
		s.t.Errorf("%s has outgrown the machine", phase)
	}
	s.peak = 0
}

// awaitLines fails if the copies make no progress, however slow the machine is.
func (s *shop) awaitLines(lines []string) {
	s.t.Helper()
	for left := len(lines); left > 0; left = len(lines) {
		s.await(fmt.Sprint("one more of ", left, " accepted messages is handled"), func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			lines = slices.DeleteFunc(lines, func(line string) bool { return s.printed[line] > 0 })
			return len(lines) < left
		})
		time.Sleep(100 * time.Millisecond) // Each round reads the whole list.
	}
}

func (s *shop) listURLs() string {
	var all []string
	for _, c := range s.copies {
		all = append(all, "nats://"+c.Addr)
	}
	return strings.Join(all, ",")
}

// observe returns a client of the shop.
func (s *shop) observe() *cluster.Node {
	s.t.Helper()
	nc, err := cluster.Dial(s.t.Context(), s.listURLs())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
	if err == nil {
		s.t.Cleanup(func() { _ = n.Close() })
		err = n.Observe(s.t.Context())
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

func (c *shopCopy) stop(signal os.Signal) {
	c.process.Signal(signal)
	<-c.process.Done()
}

func (c *shopCopy) get(path string) error {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	r, err := client.Get("http://" + c.HTTP + path)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if text, _ := io.ReadAll(r.Body); r.StatusCode != http.StatusOK {
		return fmt.Errorf("%s%s: %s", c.Name, path, text)
	}
	return nil
}

func (c *shopCopy) isReady() bool { return c.get("/ready") == nil }
