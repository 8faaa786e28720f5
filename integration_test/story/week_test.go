//go:build long

package story

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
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
)

// week divides the story into steps, and judges each of them.
type week struct {
	*fleet
	title         string // of the current step
	began         time.Time
	allowed       []incidentPattern
	alwaysAllowed []incidentPattern
	usualLatency  map[string]time.Duration
	accepted      map[string]int // the number of connections that each server has accepted
}

func newWeek(t *testing.T, s setup) *week {
	log := must(os.Create(filepath.Join(t.ArtifactDir(), "week.log")))
	t.Cleanup(func() { _ = log.Close() })
	f := &fleet{t: t, setup: s, journal: newJournal(log), version: 1, ready: map[int]*process{}}
	f.dnsAddr = f.dns.Listen(t)
	for i := range 3 {
		f.dns.Set(hostName(i), "127.0.0.1")
	}

	m := &monitor{fleet: f, rules: readCriticalRules(t)}
	repeat(t, scrapeInterval, m.scrape)
	return &week{fleet: f, usualLatency: map[string]time.Duration{}, accepted: map[string]int{}}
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
	w.journal.logf("step: %s", title)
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
	page := w.journal.turnPage()
	w.t.Logf("%s (%.1f s)", w.title, time.Since(w.began).Seconds())
	for _, name := range slices.Sorted(maps.Keys(page.latencies)) {
		latencies := page.latencies[name]
		w.journal.logf("latency of %s: median %v, maximum %v", name, median(latencies), slices.Max(latencies))
		usual, isKnown := w.usualLatency[name]
		if isKnown && len(latencies) >= minSamples && median(latencies) > 10*max(usual, minUsualLatency) {
			page.incidents[string(slowdown)+": "+name] = []string{fmt.Sprint(median(latencies), " instead of ", usual)}
		}
	}
	// A node cannot be called while it reconnects, which takes less time than passes between two requests. Each
	// reconnect can therefore fail one gather and one call to an owner.
	if len(page.incidents[string(missedCall)]) <= 2*len(page.incidents[string(reconnect)]) {
		delete(page.incidents, string(missedCall))
	}
	for _, title := range slices.Sorted(maps.Keys(page.incidents)) {
		matches := func(p incidentPattern) bool { return strings.HasPrefix(title, string(p)) }
		if slices.ContainsFunc(slices.Concat(w.allowed, w.alwaysAllowed), matches) {
			continue
		}

		report := w.errorf
		if matches(slowdown) {
			report = w.latef
		}
		details := page.incidents[title]
		report("%d × %s\n%s", len(details), title, strings.Join(details[:min(len(details), 3)], "\n"))
	}
}

func median(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)/2].Round(100 * time.Microsecond)
}

func (w *week) recordUsualLatencies() {
	w.journal.mu.Lock()
	defer w.journal.mu.Unlock()
	for name, latencies := range w.journal.page.latencies {
		w.usualLatency[name] = median(latencies)
	}
}

// eventually fails the step unless check succeeds in time.
func (w *week) eventually(check func() error) {
	w.t.Helper()
	if err := poll(settleTimeout, check); err != nil {
		w.errorf("%v", err)
	}
}

// awaitTasks waits until the copies see each other, one of them leads, every task runs on its owner, and every copy
// of the directory says so.
func (w *week) awaitTasks() {
	w.t.Helper()
	w.eventually(func() error {
		ready := w.listReady()
		leaders, tasks := 0, 0
		owned := map[string][]string{}
		var views []ownership
		for _, p := range ready {
			own, err := getJSON[ownership](p.url + "/owners")
			if err != nil {
				return err
			}
			slices.Sort(own.Keys)
			running := w.journal.listTerms(p.name, "task")
			if own.Members != len(ready) || !slices.Equal(running, own.Keys) {
				return fmt.Errorf("%s sees %d of %d members, owns %v and runs %v", p.name, own.Members, len(ready), own.Keys, running)
			}
			leaders += len(w.journal.listTerms(p.name, "leader"))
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
		w.checkShares(feature, w.journal.listRuns(feature), 0)
	}
}

func (w *week) expectFairSharesOfWeek(features ...string) {
	w.t.Helper()
	for _, feature := range features {
		w.checkShares(feature, w.journal.listAllRuns(feature), 0)
	}
}

// expectBurstIsShared sends a burst, and excuses one copy in five. A burst is dispatched in an instant, which a copy misses
// if it is just renewing its pull request. Such a copy therefore gets a second chance.
func (w *week) expectBurstIsShared(size int) {
	w.t.Helper()
	features := []string{"long message", "long job"}
	excused := len(w.listReady()) / 5
	isUnfair := func(feature string) bool { return !areFair(w.countShares(w.journal.listRuns(feature)), excused) }

	w.sendBurst(size)
	if slices.ContainsFunc(features, isUnfair) {
		w.sendBurst(size)
	}

	for _, feature := range features {
		w.checkShares(feature, w.journal.listRuns(feature), excused)
	}
}

func (w *week) checkShares(feature string, runs []run, excused int) {
	w.t.Helper()
	shares := w.countShares(runs)
	w.journal.logf("shares of %s: %v", feature, shares)
	if !areFair(shares, excused) {
		w.errorf("the shares of %q are %v", feature, shares)
	}
}

// countShares returns the number of runs of each ready copy.
func (w *week) countShares(runs []run) (shares []int) {
	counts := map[string]int{}
	for _, r := range runs {
		counts[r.process]++
	}

	for _, p := range w.listReady() {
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
	for _, r := range w.journal.listRuns("task") {
		moves[r.id]++
	}
	maps.DeleteFunc(moves, func(_ string, count int) bool { return count <= 2 })
	if len(moves) > 0 {
		w.errorf("these tasks have moved too often: %v", moves)
	}
}

func (w *week) expectEverythingHandled() {
	w.t.Helper()
	err := poll(settleTimeout, func() error {
		if missing := w.journal.listUnhandled("", "queue", "key", "event", "job", "batch"); len(missing) > 0 {
			return fmt.Errorf("no copy has handled %v", missing)
		}
		for _, p := range w.listReady() {
			if missing := w.journal.listUnhandled(p.name, "broadcast"); len(missing) > 0 {
				return fmt.Errorf("%s has not handled %v", p.name, missing)
			}
		}
		want := totals{Increments: w.journal.countSent("key") + w.journal.countSent("state"), DeadLetters: 1}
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
	if gap, ok := w.journal.findLongestGap("tick"); !ok || gap > 3*tickInterval {
		w.errorf("the cron job has not run for %v", gap)
	}
}

// expectResources allows 2 % more goroutines, because periodic work starts short-lived ones.
func (w *week) expectResources(atStart resources) {
	w.t.Helper()
	w.eventually(func() error {
		now := w.countResources()
		w.journal.logf("resources: %+v, and at the start %+v", now, atStart)
		if now.consumers > atStart.consumers || now.connections != atStart.connections || now.goroutines > atStart.goroutines*102/100 {
			return fmt.Errorf("the cluster has %+v, and began with %+v", now, atStart)
		}
		return nil
	})
}
