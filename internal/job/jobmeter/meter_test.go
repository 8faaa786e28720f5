package jobmeter

import (
	"fmt"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// fleet is three nodes that take turns at ending jobs.
type fleet struct {
	now    time.Time
	meters []*Meter
	jobs   int
}

func newFleet() *fleet {
	f := &fleet{now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	for range 3 {
		f.meters = append(f.meters, New(func() time.Time { return f.now }))
	}
	return f
}

// phase repeats a pattern of jobs that are done (d), failed (f), rejected (r), timed out (t), canceled (c), suspended (s)
// or continued in a new round (n), or that are done with a missed signal (m) or a late one (l).
type phase struct {
	pattern        string
	every, lasting time.Duration
}

func (f *fleet) play(p phase) {
	unread := func(late bool) jobrecord.Notes {
		return jobrecord.Notes{Signals: map[string]jobrecord.SignalOutcome{"piad": {Unread: true, Late: late}}}
	}
	records := map[byte]jobrecord.Record{
		'd': {State: jobrecord.Done},
		'f': {State: jobrecord.Failed, Code: 500},
		'r': {State: jobrecord.Failed, Code: 402},
		't': {State: jobrecord.Failed, Code: 408},
		'c': {State: jobrecord.Canceled, Notes: unread(false)},
		's': {State: jobrecord.Waiting, WaitsFor: "sleep trial"},
		'n': {State: jobrecord.Waiting, Life: jobrecord.Life{Round: "2"}},
		'm': {State: jobrecord.Done, Notes: unread(false)},
		'l': {State: jobrecord.Done, Notes: unread(true)},
	}
	for i := range int(p.lasting / p.every) {
		after := records[p.pattern[i%len(p.pattern)]]
		after.ID = fmt.Sprint(f.jobs)
		f.meters[f.jobs%3].Observe(&jobrecord.Record{State: jobrecord.Running, Run: "run"}, &after)
		f.jobs++
		f.now = f.now.Add(p.every)
	}
}

func (f *fleet) reports() (all Reports) {
	for _, m := range f.meters {
		all = append(all, m.Reports()[""])
	}
	return all
}

func TestIncidents(t *testing.T) {
	const s, m = time.Second, time.Minute
	for name, c := range map[string]struct {
		phases          []phase
		failing, missed bool
	}{
		"a busy kind breaks":             {phases: []phase{{"d", s / 10, 20 * m}, {"f", s / 10, 35 * s}}, failing: true},
		"a quiet kind breaks":            {phases: []phase{{"d", m, 20 * m}, {"f", m, 3 * m}}, failing: true},
		"a kind with few jobs breaks":    {phases: []phase{{"f", 10 * m, 30 * m}}, failing: true},
		"its jobs all time out":          {phases: []phase{{"t", 10 * m, 100 * m}}, failing: true},
		"its next job is still waiting":  {phases: []phase{{"sf", 5 * m, 35 * m}}, failing: true},
		"a few of its jobs time out":     {phases: []phase{{"t", 10 * m, 90 * m}}},
		"its job succeeds on one node":   {phases: []phase{{"f", 10 * m, 90 * m}, {"d", m, m}}},
		"two of its jobs fail in a row":  {phases: []phase{{"dff", 10 * m, 90 * m}}},
		"the last jobs of a batch fail":  {phases: []phase{{"d", s / 10, m}, {"c", m, 5 * m}, {"f", 20 * s, m}}},
		"a few jobs succeed":             {phases: []phase{{"ffffffffd", s, m}}, failing: true},
		"all are rejected":               {phases: []phase{{"r", s, m}}, failing: true},
		"all wait and time out":          {phases: []phase{{"st", s, m}}, failing: true},
		"most cards are declined":        {phases: []phase{{"rrrd", s, m}}},
		"half of the jobs fail":          {phases: []phase{{"fd", s, m}}},
		"the successes are days away":    {phases: []phase{{"rsss", s, m}}},
		"jobs continue and never end":    {phases: []phase{{"fnnn", s, m}}},
		"there are too few to tell":      {phases: []phase{{"f", s, 4 * s}}},
		"all are canceled":               {phases: []phase{{"c", s, m}}},
		"the cause is fixed":             {phases: []phase{{"f", s, 20 * m}, {"d", s, 10 * s}}},
		"the failures are long ago":      {phases: []phase{{"f", s, m}, {"c", m, 16 * m}}},
		"one signal of a quiet kind":     {phases: []phase{{"m", 10 * m, 10 * m}}, missed: true},
		"one signal of a busy kind":      {phases: []phase{{"m", s, s}, {"d", s, 59 * s}}, missed: true},
		"the name of a signal is fixed":  {phases: []phase{{"m", s, m}, {"d", s, 65 * s}}},
		"signals come after the timeout": {phases: []phase{{"l", s, m}}},
	} {
		f := newFleet()
		for _, p := range c.phases {
			f.play(p)
		}
		_, failing := f.reports().FindFailing(f.now)
		_, missed := f.reports().FindMissedSignals()
		if failing != c.failing || missed != c.missed {
			t.Errorf("%s: failing = %v and missed = %v, want %v and %v", name, failing, missed, c.failing, c.missed)
		}
	}
}

func TestExampleHasTheMostCommonOutcome(t *testing.T) {
	f := newFleet()
	f.play(phase{"fffr", time.Second, 20 * time.Second})
	if in, _ := f.reports().FindFailing(f.now); in.ID != "18" {
		t.Errorf("the example is job %s, want 18, the last one that was not rejected", in.ID)
	}
}

func TestEarlierRejectionsDoNotHideAStreak(t *testing.T) {
	f := newFleet()
	f.play(phase{"rrrrfff", 10 * time.Minute, 70 * time.Minute})
	if in, failing := f.reports().FindFailing(f.now); !failing || in.ID != "6" {
		t.Errorf("failing = %v with job %s, want an incident with the last job", failing, in.ID)
	}
}

func TestCountingASuccessDoesNotAllocate(t *testing.T) {
	m := newFleet().meters[0]
	before, after := &jobrecord.Record{State: jobrecord.Waiting}, &jobrecord.Record{State: jobrecord.Done}
	allocations := testing.AllocsPerRun(100, func() { m.Observe(before, after) })
	if done := m.Reports()[""].Total[Done]; allocations > 0 || done < 100 {
		t.Errorf("%d jobs were counted with %v allocations each", done, allocations)
	}
}

func TestSuspectsAreBounded(t *testing.T) {
	f := newFleet()
	for i := range 100 {
		undo := jobrecord.Undo{Outcome: jobrecord.Failed, Since: f.now.UnixMilli()}
		after := jobrecord.Record{ID: fmt.Sprint(i), State: jobrecord.Failed, Code: 500, Flow: jobrecord.Flow{Undo: undo}}
		f.meters[i%3].Observe(&jobrecord.Record{State: jobrecord.Waiting}, &after)
		f.now = f.now.Add(time.Second)
	}
	all := f.reports()
	if got := all.ListSuspects(f.now); len(all[0].Stuck) != maxStuck || len(got) != maxStuck || got[maxStuck-1].ID != "99" {
		t.Errorf("a node tracks %d jobs, and the suspects are %v", len(all[0].Stuck), got)
	}
}
