package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/internal/etcd"
	"github.com/catga/catga-go/internal/natsio/flight"
)

const (
	caseSeen       = "presence_seen"
	caseSeenTail   = "presence_seen_p99"
	caseChanges    = "presence_changes_64"
	caseLookup     = "presence_lookup"
	caseList       = "presence_list_100"
	caseMemory     = "presence_memory"
	caseOwnMemory  = "presence_own_memory"
	caseSync       = "presence_sync"
	caseSyncGrowth = "presence_sync_10x"
	caseIdle       = "presence_idle"

	presenceCluster = "bench"
	manyCallers     = 64
	changesSample   = 2 * time.Second
)

var (
	changeCases   = []string{caseSeen, caseSeenTail, caseChanges}
	sizeCases     = []string{caseLookup, caseList, caseMemory, caseOwnMemory, caseSync, caseSyncGrowth}
	presenceCases = slices.Concat(changeCases, sizeCases, []string{caseIdle})
)

// presenceRun is the measurement of package presence. It does not depend on -nodes.
type presenceRun struct {
	out  *bench.Printer
	opts bench.Options
	urls []string
}

// samples has the figure of each round by case.
type samples map[string][]float64

func (s samples) add(name string, figure float64) { s[name] = append(s[name], figure) }

func (s *Suite) measurePresence(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if !slices.ContainsFunc(presenceCases, opts.Wants) {
		return nil
	}
	servers, err := bench.StartSyncedServers(s.servers())
	if err != nil {
		return err
	}
	defer servers.Close()

	opts.Rounds = cmp.Or(opts.Rounds, defaultRounds)
	r := &presenceRun{out: out, opts: opts, urls: strings.Split(servers.URL(), ",")}
	if slices.ContainsFunc(changeCases, opts.Wants) {
		err = r.compareChanges(ctx)
	}
	if err == nil && slices.ContainsFunc(sizeCases, opts.Wants) {
		err = r.measureSizes(ctx)
	}
	if err == nil && opts.Wants(caseIdle) {
		err = r.measureIdle(ctx)
	}
	return err
}

func (r *presenceRun) join(ctx context.Context, server int) (*ourDirectory, error) {
	return joinDirectory(ctx, r.urls[server%len(r.urls)])
}

// print takes nil for theirs if etcd has no counterpart.
func (r *presenceRun) print(name, unit string, ours, theirs samples) {
	if !r.opts.Wants(name) {
		return
	}

	result := bench.Result{Suite: suiteName, Case: name, Servers: len(r.urls), Unit: unit, LowerIsBetter: name != caseChanges}
	result = result.Of(ours[name])
	if theirs != nil {
		result = result.Beside("etcd", theirs[name])
	}
	r.out.Print(result)
}

// compareChanges lets the sides take turns. Each round uses other servers, so that etcd is not unlucky with its leader.
func (r *presenceRun) compareChanges(ctx context.Context) error {
	peer, err := etcd.Start(ctx, len(r.urls))
	if err != nil {
		return fmt.Errorf("start etcd: %w", err)
	}
	defer peer.Close()

	dialOurs := func(ctx context.Context, server int) (directory, error) { return r.join(ctx, server) }
	dialTheirs := func(ctx context.Context, server int) (directory, error) {
		c, err := etcd.Dial(ctx, peer.URLs[server%len(peer.URLs)], etcd.SessionTTL)
		return etcdDirectory{c}, err
	}

	ours := samples{}
	theirs := samples{}
	for round := range r.opts.Rounds {
		if err := errors.Join(sampleChanges(ctx, dialOurs, round, ours), sampleChanges(ctx, dialTheirs, round, theirs)); err != nil {
			return err
		}
	}

	r.print(caseSeen, "ms", ours, theirs)
	r.print(caseSeenTail, "ms", ours, theirs)
	r.print(caseChanges, "1/s", ours, theirs)
	return nil
}

// sampleChanges counts a change only once a watcher on another connection, and the next server, has seen it.
func sampleChanges(ctx context.Context, dial dialFunc, server int, into samples) error {
	writer, err := dial(ctx, server)
	if err != nil {
		return err
	}
	defer writer.close()
	reader, err := dial(ctx, server+1)
	if err != nil {
		return err
	}
	defer reader.close()

	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	seen := map[string]chan time.Time{}
	for caller := range manyCallers {
		seen[keyOf(caller)] = make(chan time.Time, 1)
	}
	starting, started := context.WithCancel(ctx)
	watching.Go(func() { reader.watch(ctx, started, func(key string) { seen[key] <- time.Now() }) })
	<-starting.Done()

	latencies, err := toggleEntry(ctx, writer, keyOf(0), seen[keyOf(0)])
	if err != nil {
		return err
	}
	slices.Sort(latencies)
	into.add(caseSeen, bench.Median(latencies))
	into.add(caseSeenTail, bench.Percentile(latencies, 99))

	all := make([][]float64, manyCallers)
	begin := time.Now()
	err = flight.ForEach(manyCallers, manyCallers, func(caller int) (err error) {
		all[caller], err = toggleEntry(ctx, writer, keyOf(caller), seen[keyOf(caller)])
		return err
	})
	into.add(caseChanges, float64(len(slices.Concat(all...)))/time.Since(begin).Seconds())
	return err
}

// toggleEntry adds and removes an entry for one sample, and returns the milliseconds until each change was seen.
func toggleEntry(ctx context.Context, d directory, key string, seen <-chan time.Time) (latencies []float64, err error) {
	var remove func() error
	for end := time.Now().Add(changesSample); remove != nil || time.Now().Before(end); {
		begin := time.Now()
		if remove == nil {
			remove, err = d.add(ctx, key)
		} else {
			err = remove()
			remove = nil
		}
		if err != nil {
			return nil, err
		}

		select {
		case at := <-seen:
			latencies = append(latencies, at.Sub(begin).Seconds()*1e3)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return latencies, nil
}
