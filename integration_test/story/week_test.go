//go:build long

package story

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

const (
	// settleTimeout bounds each wait for the cluster to reach a state.
	settleTimeout = 20 * time.Second
	// minUsualLatency keeps the scheduling delays of a busy machine from counting as a tenfold slowdown.
	minUsualLatency = 20 * time.Millisecond
	// minSamples is the number of latencies from which their median is meaningful.
	minSamples = 4

	tickInterval = 5 * time.Second

	// These are the values of the service.
	clusterName = "shop"
	storeName   = "accounts"
	deviceCount = 24
)

// week divides the story into steps, and judges each of them.
type week struct {
	*traffic
	dns            natstest.NameServer
	hasOldFeatures bool // for the copies that start from now on

	judgedEntries, judgedRuns int    // how much of the journal belongs to earlier steps
	title                     string // of the current step
	began                     time.Time
	allowed                   []incidentPattern
	alwaysAllowed             []incidentPattern
	isUsual                   bool // The latencies of the current step are the usual ones.
	usualLatency              map[string]time.Duration
	accepted                  map[string]int // the number of connections that each server has accepted
}

func newWeek(t *testing.T, s setup) *week {
	f := newFleet(t, map[build]string{current: buildService(t, "")})
	w := &week{traffic: newTraffic(f), hasOldFeatures: true, usualLatency: map[string]time.Duration{}, accepted: map[string]int{}}
	dnsAddr := w.dns.Listen(t)
	for i := range 3 {
		w.dns.Set(hostName(i), "127.0.0.1")
	}

	f.setup = s
	f.build = current
	f.adjustSpec = func(_ int, spec *serviceSpec) {
		spec.HasOldFeatures = w.hasOldFeatures
		spec.Schedule = fmt.Sprint("@every ", tickInterval)
		spec.NameServer = dnsAddr
		spec.HTTPAddr = natstest.Addrs(t, 1)[0]
	}

	m := &monitor{fleet: f, rules: readCriticalRules(t)}
	runEvery(t, scrapeInterval, m.scrape)
	return w
}

// readPage returns the events of the current step so far.
func (w *week) readPage() page {
	entries, runs := w.read()
	return page{entries: entries[w.judgedEntries:], runs: runs[w.judgedRuns:], earlierRuns: runs[:w.judgedRuns]}
}

// step judges the current step, and begins one that may cause the given incidents.
func (w *week) step(title string, allowed ...incidentPattern) {
	w.t.Helper()
	if w.title != "" {
		w.finishStep()
	}
	w.title = title
	w.began = time.Now()
	w.allowed = allowed
	w.isUsual = false
	w.beginStep(title, 0)
}

func (w *week) allowFromNowOn(allowed ...incidentPattern) {
	w.alwaysAllowed = append(w.alwaysAllowed, allowed...)
}

func (w *week) errorf(format string, args ...any) {
	w.t.Helper()
	w.t.Errorf("WRONG while %s: %s", w.title, fmt.Sprintf(format, args...))
}

func (w *week) latef(format string, args ...any) {
	w.t.Helper()
	natstest.Latef(w.t, "SLOW while %s: %s", w.title, fmt.Sprintf(format, args...))
}

func (w *week) finishStep() {
	w.t.Helper()
	w.reportNewConnections()
	page := w.readPage()
	w.judgedEntries += len(page.entries)
	w.judgedRuns += len(page.runs)
	incidents := page.listIncidents()
	allLatencies := w.takeLatencies(page.listFirstRuns())

	w.t.Logf("%s (%.1f s)", w.title, time.Since(w.began).Seconds())
	for _, name := range slices.Sorted(maps.Keys(allLatencies)) {
		latencies := allLatencies[name]
		w.logf("latency of %s: median %v, maximum %v", name, median(latencies), slices.Max(latencies))
		usual, isKnown := w.usualLatency[name]
		if isKnown && len(latencies) >= minSamples && median(latencies) > 10*max(usual, minUsualLatency) {
			incidents[string(slowdown)+": "+name] = []string{fmt.Sprint(median(latencies), " instead of ", usual)}
		}
		if w.isUsual {
			w.usualLatency[name] = median(latencies)
		}
	}
	// A node cannot be called while it reconnects, which takes less time than passes between two requests. Each
	// reconnect can therefore fail one gather and one call to an owner.
	if len(incidents[string(missedCall)]) <= 2*len(incidents[string(reconnect)]) {
		delete(incidents, string(missedCall))
	}
	for _, title := range slices.Sorted(maps.Keys(incidents)) {
		matches := func(p incidentPattern) bool { return strings.HasPrefix(title, string(p)) }
		if slices.ContainsFunc(slices.Concat(w.allowed, w.alwaysAllowed), matches) {
			continue
		}

		report := w.errorf
		if matches(slowdown) {
			report = w.latef
		}
		details := incidents[title]
		report("%d × %s\n%s", len(details), title, strings.Join(details[:min(len(details), 3)], "\n"))
	}
}

func median(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)/2].Round(100 * time.Microsecond)
}

func (w *week) recordUsualLatencies() { w.isUsual = true }

// eventually fails the step unless check succeeds in time.
func (w *week) eventually(check func() error) {
	w.t.Helper()
	if err := poll(settleTimeout, check); err != nil {
		w.errorf("%v", err)
	}
}

// ownership and totals are described in the service.
type (
	ownership struct {
		Node          string
		Members       int
		Keys, Running []string
		IsLeading     bool
		Present       map[string][]string
	}
	totals struct{ Increments, DeadLetters int }
)

// awaitTasks waits until the copies see each other, one of them leads, every task runs on its owner, and every copy
// of the directory says so.
func (w *week) awaitTasks() {
	w.t.Helper()
	w.eventually(func() error {
		ready := w.listRunning()
		leaders, tasks := 0, 0
		owned := map[string][]string{}
		var views []ownership
		for _, p := range ready {
			own, err := getJSON[ownership](p.url + "/owners")
			if err != nil {
				return err
			}
			running := own.Running
			if own.Members != len(ready) || !slices.Equal(running, own.Keys) {
				return fmt.Errorf("%s sees %d of %d members, owns %v and runs %v", p.name, own.Members, len(ready), own.Keys, running)
			}
			if own.IsLeading {
				leaders++
			}
			tasks += len(running)

			views = append(views, own)
			if len(running) > 0 {
				owned[own.Node] = running
			}
		}
		for _, own := range views {
			if !maps.EqualFunc(own.Present, owned, slices.Equal) {
				return fmt.Errorf("the directory of %s has %v, want %v", own.Node, own.Present, owned)
			}
		}
		if leaders != 1 || tasks < deviceCount {
			return fmt.Errorf("%d leaders and %d tasks are running", leaders, tasks)
		}
		return nil
	})
}

func (w *week) expectFairShares(features ...string) {
	w.t.Helper()
	for _, feature := range features {
		w.checkShares(feature, w.readPage().listRuns(feature), 0)
	}
}

func (w *week) expectFairSharesOfWeek(features ...string) {
	w.t.Helper()
	for _, feature := range features {
		w.checkShares(feature, w.listRuns(feature), 0)
	}
}

// expectBurstIsShared sends a burst, and excuses one copy in five. A burst is dispatched in an instant, which a copy misses
// if it is just renewing its pull request. Such a copy therefore gets a second chance.
func (w *week) expectBurstIsShared(size int) {
	w.t.Helper()
	features := []string{"long-message", "long-job"}
	excused := len(w.listRunning()) / 5
	isUnfair := func(feature string) bool { return !areFair(w.countShares(w.readPage().listRuns(feature)), excused) }

	w.sendBurst(size)
	if slices.ContainsFunc(features, isUnfair) {
		w.sendBurst(size)
	}

	for _, feature := range features {
		w.checkShares(feature, w.readPage().listRuns(feature), excused)
	}
}

func (w *week) checkShares(feature string, runs []run, excused int) {
	w.t.Helper()
	shares := w.countShares(runs)
	w.logf("shares of %s: %v", feature, shares)
	if !areFair(shares, excused) {
		w.errorf("the shares of %q are %v", feature, shares)
	}
}

// countShares returns the number of runs of each ready copy.
func (w *week) countShares(runs []run) (shares []int) {
	counts := map[string]int{}
	for _, r := range runs {
		counts[r.node]++
	}

	for _, p := range w.listRunning() {
		shares = append(shares, counts[p.name])
	}
	return shares
}

// areFair reports whether each share is between a quarter of an even share and twice that share. The excused number of
// shares may be smaller.
func areFair(shares []int, excused int) bool {
	total := 0
	for _, share := range shares {
		total += share
	}

	even := total / len(shares)
	sorted := slices.Sorted(slices.Values(shares))
	return sorted[excused] >= max(even/4, 1) && slices.Max(sorted) <= 2*even
}

// expectAtMostTwoMovesPerTask allows a task to leave a copy that restarts, and to return.
func (w *week) expectAtMostTwoMovesPerTask() {
	w.t.Helper()
	moves := map[string]int{}
	for _, e := range w.readPage().entries {
		if strings.HasPrefix(e.text, "task started") {
			moves[e.detail]++
		}
	}
	maps.DeleteFunc(moves, func(_ string, count int) bool { return count <= 2 })
	if len(moves) > 0 {
		w.errorf("these tasks have moved too often: %v", moves)
	}
}

func (w *week) expectEverythingHandled() {
	w.t.Helper()
	err := poll(settleTimeout, func() error {
		if missing := w.listUnhandled("", "queue", "key", "event", "job", "batch"); len(missing) > 0 {
			return fmt.Errorf("no copy has handled %v", missing)
		}
		for _, p := range w.listRunning() {
			if missing := w.listUnhandled(p.name, "broadcast"); len(missing) > 0 {
				return fmt.Errorf("%s has not handled %v", p.name, missing)
			}
		}
		want := totals{Increments: len(w.listSent("key")) + len(w.listSent("visit")), DeadLetters: 1}
		got, err := getJSON[totals](w.pickReady().url + "/totals")
		if err == nil && got != want {
			return fmt.Errorf("the service has stored %+v, want %+v", got, want)
		}
		return err
	})
	switch {
	case err != nil && w.t.Failed(): // An operation that has failed need not have an effect.
		w.errorf("%v", err)
	case err != nil:
		natstest.Violationf(w.t, "%v", err)
	}
	if gap, ok := findLongestGap(w.listRuns("schedule")); !ok || gap > 3*tickInterval {
		w.errorf("the cron job has not run for %v", gap)
	}
}

// findLongestGap returns the longest time without a run since the first one, if there was one.
func findLongestGap(runs []run) (longest time.Duration, ok bool) {
	times := []time.Time{time.Now()}
	for _, r := range runs {
		times = append(times, r.at)
	}
	slices.SortFunc(times, time.Time.Compare)
	for i, at := range times[1:] {
		longest = max(longest, at.Sub(times[i]))
	}
	return longest, len(times) > 1
}

// expectResources allows 2 % more goroutines, because periodic work starts short-lived ones.
func (w *week) expectResources(atStart resources) {
	w.t.Helper()
	w.eventually(func() error {
		now := w.countResources()
		w.logf("resources: %+v, and at the start %+v", now, atStart)
		if now.consumers > atStart.consumers || now.connections != atStart.connections || now.goroutines > atStart.goroutines*102/100 {
			return fmt.Errorf("the cluster has %+v, and began with %+v", now, atStart)
		}
		return nil
	})
}
