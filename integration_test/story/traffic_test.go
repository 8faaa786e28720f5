//go:build long

package story

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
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

// userOperations are the requests of the service's users.
var userOperations = []string{
	"broadcast", "call", "event", "gather", "job", "key", "owner-call", "queue", "topic", "topic-read", "visit",
}

// traffic sends requests to the copies that are ready, and times them.
type traffic struct {
	*fleet
	stopTraffic func()

	mu        sync.Mutex
	sent      map[item]time.Time
	pending   map[item]time.Time         // the requests without a response
	latencies map[string][]time.Duration // by operation, in the current step
}

func newTraffic(f *fleet) *traffic {
	return &traffic{fleet: f, sent: map[item]time.Time{}, pending: map[item]time.Time{}, latencies: map[string][]time.Duration{}}
}

func (tr *traffic) pickReady() *process {
	ready := tr.listRunning()
	return ready[rand.IntN(len(ready))]
}

func (tr *traffic) addSend(operation, id string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.sent[item{operation, id}] = time.Now()
}

// perform records the latency of a request in the step in which it begins.
func (tr *traffic) perform(p *process, operation string) {
	request := item{operation, tr.newID()}
	tr.mu.Lock()
	tr.sent[request] = time.Now()
	tr.pending[request] = time.Now()
	tr.mu.Unlock()

	tr.request(p, operation, "/do/"+operation+"/"+request.id)

	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.stopTiming(request)
}

func (tr *traffic) stopTiming(request item) {
	if began, ok := tr.pending[request]; ok {
		tr.latencies[request.operation] = append(tr.latencies[request.operation], time.Since(began))
		delete(tr.pending, request)
	}
}

// takeLatencies returns those of a step: of its requests, and of the deliveries that have led to some first runs.
func (tr *traffic) takeLatencies(firstRuns []run) map[string][]time.Duration {
	tr.mu.Lock()
	defer tr.mu.Unlock()

	for request := range tr.pending { // Otherwise the slowest requests would not count.
		tr.stopTiming(request)
	}
	all := tr.latencies
	tr.latencies = map[string][]time.Duration{}

	for _, r := range firstRuns {
		if slices.Contains(userOperations, r.operation) {
			name := r.operation + " delivery"
			all[name] = append(all[name], r.at.Sub(tr.sent[r.item]))
		}
	}
	return all
}

func (tr *traffic) listSent(operation string) (all []item) {
	tr.mu.Lock()
	defer tr.mu.Unlock()

	for sent := range tr.sent {
		if sent.operation == operation {
			all = append(all, sent)
		}
	}
	return all
}

// listUnhandled returns the messages of some operations that a node has not handled, or with "" that none has.
func (tr *traffic) listUnhandled(node string, operations ...string) (missing []item) {
	for _, operation := range operations {
		isHandled := map[item]bool{}
		for _, r := range tr.listRuns(operation) {
			if node == "" || r.node == node {
				isHandled[r.item] = true
			}
		}
		missing = append(missing, slices.DeleteFunc(tr.listSent(operation), func(sent item) bool { return isHandled[sent] })...)
	}
	return missing
}

func (tr *traffic) request(p *process, operation, path string) {
	_, err := get(p.url + path)
	if err == nil {
		return
	}
	title := "failed operation: " + operation
	cannotFailOver := operation == "gather" || operation == "owner-call"
	if cannotFailOver && strings.Contains(err.Error(), cluster.ErrNotDelivered.Error()) {
		title = string(missedCall)
	}
	tr.addIncident(title, p.name+": "+err.Error())
}

// useEveryFeature makes each copy create the resources that it needs on first use.
func (tr *traffic) useEveryFeature() {
	for _, p := range tr.listRunning() {
		for _, operation := range userOperations {
			tr.perform(p, operation)
		}
	}
}

// startTraffic sends requests at a fixed rate until stopTraffic, however long they take.
func (tr *traffic) startTraffic() {
	var requests sync.WaitGroup
	turn := 0
	stop := runEvery(tr.t, trafficInterval/time.Duration(len(userOperations)), func() {
		operation := userOperations[turn%len(userOperations)]
		round := turn / len(userOperations)
		turn++
		if operation == "topic" && round%5 != 0 {
			return // The topic is mostly quiet, because each write helps its readers to confirm the leader.
		}
		requests.Go(func() { tr.perform(tr.pickReady(), operation) })
	})
	tr.stopTraffic = func() {
		stop()
		requests.Wait()
	}
	tr.t.Cleanup(tr.stopTraffic)
}

func (tr *traffic) serveFor(duration time.Duration) {
	time.Sleep(duration) // The traffic continues meanwhile.
}

// sendBurst sends long messages and as many long jobs, and waits until all have started.
func (tr *traffic) sendBurst(size int) {
	tr.t.Helper()
	burst := tr.newID()
	for _, id := range listIDs(burst, size) {
		tr.addSend("long-message", id)
		tr.addSend("long-job", id)
	}
	tr.request(tr.pickReady(), "burst", fmt.Sprintf("/burst/%s/%d", burst, size))
	natstest.Eventually(tr.t, "the burst starts", func() bool {
		return len(tr.listUnhandled("", "long-message", "long-job")) == 0
	})
}

func (tr *traffic) sendBatch(size int) {
	for row := range size {
		tr.addSend("batch", strconv.Itoa(row))
	}
	tr.request(tr.pickReady(), "batch", fmt.Sprint("/batch/", size))
}

// runEvery calls f periodically, until the test finishes or calls stop.
func runEvery(t *testing.T, interval time.Duration, f func()) (stop func()) {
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

func listIDs(prefix string, count int) (ids []string) {
	for i := range count {
		ids = append(ids, fmt.Sprint(prefix, "-", i))
	}
	return ids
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
