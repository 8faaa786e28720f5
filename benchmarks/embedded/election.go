package embedded

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"runtime"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

// peerDefault names the baseline of the cases that measure the cost of a short election timeout.
const peerDefault = "default timeout"

// lightPace is the delay between two sends while elections are counted.
const lightPace = 10 * time.Millisecond

// sample is one measurement of one cluster.
type sample struct {
	value float64
	note  string
}

// compareTimeouts measures a cluster with the short election timeout and one with the default. They run concurrently,
// so that both see the same load from other processes.
func (s *Suite) compareTimeouts(unit, note string, measure func(*trio) (sample, error)) (bench.Result, error) {
	var (
		samples [2]sample
		errs    [2]error
		wg      sync.WaitGroup
	)
	for i, timeout := range []time.Duration{s.electionTimeout, 0} {
		t, err := newTrio(0)
		if err != nil {
			errs[i] = err
			break
		}
		t.setElectionTimeout(timeout)
		wg.Go(func() {
			defer t.close()
			if samples[i], errs[i] = measure(t); errs[i] != nil {
				errs[i] = fmt.Errorf("election timeout %v: %w", timeout, errs[i])
			}
		})
	}
	wg.Wait()
	return bench.Result{
		Unit: unit, Servers: 3, Note: fmt.Sprintf("%s for %v; timeout %v: %s; default: %s",
			note, s.window, s.electionTimeout, samples[0].note, samples[1].note),
	}.Of([]float64{samples[0].value}).Beside(peerDefault, []float64{samples[1].value}), errors.Join(errs[:]...)
}

// roleBusy keeps as many threads busy as its first command says, until its standard input is closed.
var roleBusy = bench.AddRole("embedded-busy", func(_ context.Context, in *json.Decoder, _ *json.Encoder) error {
	var threads int
	if err := in.Decode(&threads); err != nil {
		return err
	}
	runtime.GOMAXPROCS(threads + 1)
	for range threads {
		go func() {
			for { //nolint:staticcheck // Spinning is the purpose.
			}
		}()
	}
	return in.Decode(&threads)
})

// electionsUnderCPULoad counts spurious elections while another process saturates the CPU.
func (s *Suite) electionsUnderCPULoad(ctx context.Context, _ int) (bench.Result, error) {
	busy, err := bench.StartRole(roleBusy)
	if err != nil {
		return bench.Result{}, err
	}
	defer busy.Kill()
	if err := busy.Tell(s.busyThreads); err != nil {
		return bench.Result{}, err
	}
	note := fmt.Sprintf("%d busy threads on %d cores", s.busyThreads, runtime.NumCPU())
	return s.compareTimeouts("terms", note, func(t *trio) (sample, error) { return s.countElections(ctx, t, 0) })
}

// electionsWithSlowSyncs counts spurious elections while strace delays every fsync of the servers.
func (s *Suite) electionsWithSlowSyncs(ctx context.Context, _ int) (bench.Result, error) {
	return s.compareTimeouts("terms", fmt.Sprintf("every fsync delayed by %v", s.syncDelay), func(t *trio) (sample, error) {
		for _, m := range t.machines {
			// With -D, the server keeps the process ID, so that it can be killed.
			m.wrapper = []string{
				"strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", "/dev/null", "-e", "trace=fsync,fdatasync",
				"-e", fmt.Sprintf("inject=fsync,fdatasync:delay_exit=%d", s.syncDelay.Microseconds()),
			}
		}
		return s.countElections(ctx, t, s.syncDelay)
	})
}

// electionsWithNetworkDelay counts spurious elections while the traffic between the servers is delayed.
func (s *Suite) electionsWithNetworkDelay(ctx context.Context, _ int) (bench.Result, error) {
	return s.compareTimeouts("terms", fmt.Sprintf("%v of delay in each direction", s.networkDelay), func(t *trio) (sample, error) {
		stop, err := t.delayRoutes(ctx, s.networkDelay)
		if err != nil {
			return sample{}, err
		}
		defer stop()
		return s.countElections(ctx, t, 2*s.networkDelay)
	})
}

// countElections starts t and returns how many Raft terms begin under a light load, although no server fails. A send
// must take at least minLatency on average, which proves that the injected delay is effective.
func (s *Suite) countElections(ctx context.Context, t *trio, minLatency time.Duration) (sample, error) {
	if _, err := t.start(); err != nil {
		return sample{}, err
	}
	l, err := newLoad(ctx, t.url(), 1, lightPace)
	if err != nil {
		return sample{}, err
	}
	defer l.close()
	begin := time.Now()
	before, err := t.machines[0].readTerms(ctx)
	if err != nil {
		return sample{}, err
	}
	if err := pause(ctx, s.window); err != nil {
		return sample{}, err
	}
	after, err := t.machines[0].readTerms(ctx)
	if err != nil {
		return sample{}, err
	}
	var terms uint64
	for group, term := range before {
		terms += max(after[group], term) - term
	}
	if err := l.verify(ctx); err != nil {
		return sample{}, err
	}
	if sends := len(l.stored); sends == 0 || time.Since(begin) < time.Duration(sends-1)*minLatency {
		return sample{}, fmt.Errorf("%d sends in %v, although each should take %v", sends, time.Since(begin), minLatency)
	}
	return sample{float64(terms), fmt.Sprintf("%d Raft groups, %v", len(before), l)}, nil
}

// readTerms returns the current term of each Raft group of the server. Every election begins a term, even if it fails.
func (m *machine) readTerms(ctx context.Context) (map[string]uint64, error) {
	terms := map[string]uint64{}
	for _, account := range []string{server.DEFAULT_SYSTEM_ACCOUNT, server.DEFAULT_GLOBAL_ACCOUNT} {
		address := "http://" + m.cfg.Monitor + "/raftz?acc=" + url.QueryEscape(account)
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			return nil, err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return nil, err
		}
		var status server.RaftzStatus
		if err := errors.Join(json.NewDecoder(response.Body).Decode(&status), response.Body.Close()); err != nil {
			return nil, fmt.Errorf("%s: %w", address, err)
		}
		if len(status[account]) == 0 {
			return nil, fmt.Errorf("%s lists no Raft group", address)
		}
		for name, group := range status[account] {
			terms[name] = group.Term
		}
	}
	return terms, nil
}

// idleCPU measures the CPU usage of a server while two nodes are members and send nothing.
func (s *Suite) idleCPU(ctx context.Context, _ int) (bench.Result, error) {
	return s.compareTimeouts("%", "share of one core per server, with two idle nodes", func(t *trio) (sample, error) {
		if _, err := t.start(); err != nil {
			return sample{}, err
		}
		l, err := newLoad(ctx, t.url(), 0, 0)
		if err != nil {
			return sample{}, err
		}
		defer l.close()
		before, err := t.readCPUTime()
		if err != nil {
			return sample{}, err
		}
		begin := time.Now()
		if err := pause(ctx, s.window); err != nil {
			return sample{}, err
		}
		after, err := t.readCPUTime()
		used := (after - before) / time.Duration(len(t.machines))
		return sample{100 * used.Seconds() / time.Since(begin).Seconds(), used.Round(time.Millisecond).String()}, err
	})
}
