//go:build long

package story

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

const (
	// trafficInterval is the time between two requests for the same operation.
	trafficInterval = 400 * time.Millisecond
	// requestTimeout outlasts one election of NATS.
	requestTimeout = 15 * time.Second
)

// A process is a running copy of the service.
type process struct {
	*natstest.Child
	name, url string
}

// fleet starts and stops the copies of the service as Kubernetes would, and sends requests to those that are ready.
type fleet struct {
	t       *testing.T
	setup   setup
	journal *journal
	version int // of the copies that start from now on
	lastID  atomic.Int64

	dns     natstest.NameServer
	dnsAddr string

	stopTraffic func()

	mu    sync.Mutex
	ready map[int]*process
}

func (f *fleet) newID() string { return strconv.FormatInt(f.lastID.Add(1), 10) }

// start starts copies concurrently, and waits until they are ready.
func (f *fleet) start(indexes ...int) {
	f.t.Helper()
	starting := map[int]*process{}
	for _, i := range indexes {
		spec, env := f.setup.configure(i)
		spec.Version = f.version
		spec.NameServer = f.dnsAddr
		spec.HTTPAddr = natstest.Addrs(f.t, 1)[0]
		cmd := natstest.Role(spec)
		cmd.Env = slices.Concat(cmd.Env, []string{"NATS_URL=", "CATGA_NAME=" + nodeID(i)}, env)
		cmd.Args[0] = "shop" // Anonymous nodes are named after their program.
		cmd.Stderr = f.journal
		p := &process{name: cmp.Or(nodeID(i), "extra-"+f.newID()), url: "http://" + spec.HTTPAddr}
		p.Child = natstest.SpawnFunc(f.t, cmd, func(line string) { f.journal.addLogLine(p.name, line) })
		starting[i] = p
	}
	for i, p := range starting {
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
		f.journal.logf("%s is ready", p.name)
		f.mu.Lock()
		f.ready[i] = p
		f.mu.Unlock()
	}
}

// stop shuts copies down concurrently, and waits until they have exited.
func (f *fleet) stop(indexes ...int) {
	f.t.Helper()
	var stopping []*process
	f.mu.Lock()
	for _, i := range indexes {
		stopping = append(stopping, f.ready[i])
		delete(f.ready, i)
	}
	f.mu.Unlock()
	time.Sleep(500 * time.Millisecond) // This is the preStop hook, during which the last requests arrive.
	for _, p := range stopping {
		f.journal.logf("%s gets SIGTERM", p.name)
		p.Terminate()
	}
	for _, p := range stopping {
		if err := p.Wait(); err != nil {
			f.t.Errorf("%s has not exited cleanly: %v", p.name, err)
		}
		f.journal.logf("%s has exited", p.name)
	}
}

func (f *fleet) listReady() []*process {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.ready))
}

func (f *fleet) pickReady() *process {
	ready := f.listReady()
	return ready[rand.IntN(len(ready))]
}

func (f *fleet) perform(p *process, operation string) {
	id := f.newID()
	f.journal.addSend(operation, id)
	f.journal.timeRequest(operation, id, func() { f.request(p, operation, "/do/"+operation+"/"+id) })
}

func (f *fleet) request(p *process, operation, path string) {
	_, err := get(p.url + path)
	if err == nil {
		return
	}
	title := "failed operation: " + operation
	cannotFailOver := operation == "gather" || operation == "owner-call"
	if cannotFailOver && strings.Contains(err.Error(), cluster.ErrNotDelivered.Error()) {
		title = string(missedCall)
	}
	f.journal.addIncident(title, p.name+": "+err.Error())
}

// useEveryFeature makes each copy create the resources that it needs on first use.
func (f *fleet) useEveryFeature() {
	for _, p := range f.listReady() {
		for operation := range operations {
			f.perform(p, operation)
		}
	}
}

// startTraffic sends requests at a fixed rate until stopTraffic, however long they take.
func (f *fleet) startTraffic() {
	names := slices.Sorted(maps.Keys(operations))
	var requests sync.WaitGroup
	turn := 0
	stop := repeat(f.t, trafficInterval/time.Duration(len(names)), func() {
		operation := names[turn%len(names)]
		round := turn / len(names)
		turn++
		if operation == "topic" && round%5 != 0 {
			return // The topic is mostly quiet, because each write helps its readers to confirm the leader.
		}
		requests.Go(func() { f.perform(f.pickReady(), operation) })
	})
	f.stopTraffic = func() {
		stop()
		requests.Wait()
	}
	f.t.Cleanup(f.stopTraffic)
}

func (f *fleet) serveFor(duration time.Duration) {
	time.Sleep(duration) // The traffic continues meanwhile.
}

// sendBurst sends long messages and as many long jobs, and waits until all have started.
func (f *fleet) sendBurst(size int) {
	f.t.Helper()
	burst := f.newID()
	for _, id := range listIDs(burst, size) {
		f.journal.addSend("long message", id)
		f.journal.addSend("long job", id)
	}
	f.request(f.pickReady(), "burst", fmt.Sprintf("/burst/%s/%d", burst, size))
	natstest.Eventually(f.t, "the burst starts", func() bool {
		return len(f.journal.listUnhandled("", "long message", "long job")) == 0
	})
}

func (f *fleet) sendBatch(size int) {
	for row := range size {
		f.journal.addSend("batch", strconv.Itoa(row))
	}
	f.request(f.pickReady(), "batch", fmt.Sprint("/batch/", size))
}

// repeat calls f periodically, until the test finishes or calls stop.
func repeat(t *testing.T, interval time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ticks := time.Tick(interval); ; {
			select {
			case <-ticks:
				f()
			case <-ctx.Done():
				return
			}
		}
	})
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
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

// Without keep-alives, no goroutine of the service outlives its request.
var client = &http.Client{Timeout: requestTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

func get(url string) ([]byte, error) {
	response, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return body, err
}

func getJSON[T any](url string) (result T, err error) {
	body, err := get(url)
	if err == nil {
		err = json.Unmarshal(body, &result)
	}
	return result, err
}
