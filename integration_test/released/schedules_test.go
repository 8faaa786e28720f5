//go:build long

package released_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

var (
	previousTenants = sync.OnceValues(func() (string, error) { return previous.build("testdata/tenants") })
	currentTenants  = sync.OnceValues(func() (string, error) { return current.build("testdata/tenants") })
)

// These are the values of testdata/tenants.
const (
	tenantTasks    = 12
	tenantInterval = 2 * time.Second
)

// tenantFleet runs processes of testdata/tenants, with the permissions of the previous release.
type tenantFleet struct {
	t       *testing.T
	url     string
	api     api // of the next node
	running map[string]*process
	all     []*process
}

func newTenantFleet(t *testing.T) *tenantFleet {
	return &tenantFleet{t: t, url: startServer(t, must(t, previous.program)), running: map[string]*process{}}
}

// deploy starts a node, after its predecessor has left.
func (f *tenantFleet) deploy(id, program string) {
	if p := f.running[id]; p != nil {
		p.leave(f.t)
	}
	p := start(f.t, program, spec{ID: id, URL: f.url, API: f.api})
	p.await(f.t, "joined")
	f.running[id] = p
	f.all = append(f.all, p)
}

func (f *tenantFleet) readLog() []event {
	for _, p := range f.running {
		p.take(f.t)
	}
	return mergeLogs(f.all...)
}

// listTicks returns the sorted times for which a schedule has run.
func (f *tenantFleet) listTicks(schedule string) (due []time.Time) {
	for _, e := range f.readLog() {
		if e.What != "tick" || e.Kind != schedule {
			continue
		}
		next, err := time.Parse(time.RFC3339, strings.Fields(e.Text)[2])
		if err != nil {
			f.t.Fatal(err)
		}
		due = append(due, next.Add(-tenantInterval))
	}
	slices.SortFunc(due, time.Time.Compare)
	return due
}

func (f *tenantFleet) awaitTicks(schedules ...string) {
	f.t.Helper()
	since := time.Now()
	for _, name := range schedules {
		natstest.Eventually(f.t, name+" ticks", func() bool { return slices.ContainsFunc(f.listTicks(name), since.Before) })
	}
}

// awaitTasksOn waits until all tasks run, on exactly the given nodes.
func (f *tenantFleet) awaitTasksOn(ids ...string) {
	f.t.Helper()
	natstest.Eventually(f.t, "all tasks run on "+strings.Join(ids, ", "), func() bool {
		f.readLog()
		total := 0
		for id, p := range f.running {
			tasks := len(p.listTasks())
			if (tasks > 0) != slices.Contains(ids, id) {
				return false
			}
			total += tasks
		}
		return total == tenantTasks
	})
}

// TestUpdateAndRollbackKeepTicksAndTasks introduces Assign and a new kind of schedule name, and then rolls back.
func TestUpdateAndRollbackKeepTicksAndTasks(t *testing.T) {
	natstest.Scenario(t)
	before, after := must(t, previousTenants), must(t, currentTenants)
	f, ids := newTenantFleet(t), []string{"a", "b", "c"}
	for _, id := range ids {
		f.deploy(id, before)
	}
	f.awaitTasksOn(ids...)
	f.awaitTicks("billing")

	for _, program := range []string{after, before} {
		for _, id := range ids {
			f.api = eleventhAPI
			if program == before {
				f.api = tenthAPI
			}

			f.deploy(id, program)
			if isUpdated := program == after && id == "c"; isUpdated {
				f.awaitTasksOn("c")
			} else {
				f.awaitTasksOn(ids...)
			}
			f.awaitTicks("billing", "acme.com")
		}
	}

	checkTaskFences(t, f.readLog())
	checkTaskOverlaps(t, f.readLog())
	for _, name := range []string{"billing", "acme.com"} {
		natstest.Eventually(t, "no tick of "+name+" is missing", func() bool {
			ticks := slices.CompactFunc(f.listTicks(name), time.Time.Equal)
			return ticks[len(ticks)-1].Sub(ticks[0]) == time.Duration(len(ticks)-1)*tenantInterval
		})
		if ticks := f.listTicks(name); len(slices.CompactFunc(slices.Clone(ticks), time.Time.Equal)) != len(ticks) {
			t.Errorf("%s has run for %v, want each tick once", name, ticks)
		}
	}
}

func TestSchedulePauseBesideThePreviousRelease(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	before, after := must(t, previousTenants), must(t, currentTenants)
	f := newTenantFleet(t)
	f.deploy("worker", before)
	admin, err := cluster.New(natstest.Dial(t, f.url), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	pause := func() error { return admin.PauseSchedule(bounded(t), "billing") }

	if err := pause(); !errors.Is(err, cluster.ErrNotJoined) {
		t.Fatalf("before Observe, PauseSchedule() = %v, want ErrNotJoined", err)
	}
	if err := admin.Observe(bounded(t)); err != nil {
		t.Fatal(err)
	}
	if err := pause(); err != nil {
		t.Fatal(err)
	}
	paused := time.Now()

	for _, program := range []string{after, before} {
		f.deploy("worker", program)
		time.Sleep(2 * tenantInterval) // The worker has declared the schedule again, and must skip its ticks.
	}
	if ticks := f.listTicks("billing"); slices.ContainsFunc(ticks, paused.Before) {
		t.Errorf("got the ticks %v, want none after the pause at %v", ticks, paused)
	}

	// The previous release takes the name of a lock and of a record from the ticks of this schedule.
	exclusive := cluster.Raw{Name: "digest", Data: []byte(`{"Schedule":"tenant:17"}`)}
	err = admin.Schedule(bounded(t), "tenant:17", "*/2 * * * * *", exclusive, cluster.SkipIfBusy())
	if err := errors.Join(err, admin.ResumeSchedule(bounded(t), "billing")); err != nil {
		t.Fatal(err)
	}
	f.awaitTicks("billing", "tenant:17")
	natstest.Eventually(t, "the end of a run is recorded", func() bool {
		all, _ := admin.Schedules(bounded(t))
		return slices.ContainsFunc(all, func(s cluster.Schedule) bool { return s.Name == "tenant:17" && !s.Finished.IsZero() })
	})
}

// TestChangesAtTheDueTimeBesideThePreviousRelease leaves barriers and their headers to nodes that know neither, and needs no
// permission that those lack.
func TestChangesAtTheDueTimeBesideThePreviousRelease(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	before := must(t, previousTenants)
	f := newTenantFleet(t)
	f.deploy("worker", before)
	var log natstest.Transcript
	admin, err := cluster.New(natstest.Dial(t, f.url), cluster.Config{Cluster: "shop", Log: log.WarnLogger()})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	if err := admin.Observe(bounded(t)); err != nil {
		t.Fatal(err)
	}

	// A schedule for a time in the past is due until the server has fired it, so its replacement usually waits for a barrier.
	names, past := wire.Cluster("shop"), time.Now().UTC()
	natstest.Eventually(t, "a barrier has passed", func() bool {
		past = past.Add(-time.Second)
		err := errors.Join(
			admin.Schedule(bounded(t), "moved", "@at "+past.Format(time.RFC3339), cluster.Raw{Name: "digest", Data: []byte(`{}`)}),
			admin.Schedule(bounded(t), "moved", "*/2 * * * * *", cluster.Raw{Name: "digest", Data: []byte(`{"Schedule":"moved"}`)}),
		)
		barrier := read.Query{LastBySubj: names.BarrierSubject(wire.PassedBarrier)}
		_, hasPassed, failure := read.Get(bounded(t), admin.Conn(), names.Stream(wire.Later), barrier)
		if err := errors.Join(err, failure); err != nil {
			t.Fatal(err)
		}
		return hasPassed
	})
	f.awaitTicks("billing", "moved")
	f.deploy("worker", before)
	f.awaitTicks("billing", "moved")

	for letter, err := range admin.DeadLetters().List(bounded(t), "") {
		t.Errorf("got the dead letter %+v and the error %v, want neither", letter, err)
	}
	if log.Count("falling due") > 0 {
		t.Errorf("the permissions of the previous release do not suffice:\n%s", &log)
	}
}
