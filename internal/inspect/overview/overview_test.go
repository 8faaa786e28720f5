package overview

import (
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/routing/stats"
)

// The backlog consists of the messages in the work queues, and the keyed messages that are not running.
func TestOverviewAddsUp(t *testing.T) {
	first := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	later := first.Add(time.Hour)
	o := New(Stored{
		Work: waiting.Backlogs{"both": {Messages: 3, Oldest: later}, "unhandled": {Messages: 1, Oldest: first}},
		Mail: waiting.Backlogs{"a": {Messages: 2}},
		Dead: map[string]int{"dead": 4},
	}, map[string]Answer{
		"b": {Report: stats.Report{Node: "b", Kinds: []stats.KindStats{{Kind: "both", InFlight: 1, Places: 2, Paused: true}}}, Keyed: waiting.Backlogs{"both": {Messages: 5, Oldest: first}}},
		"a": {
			Report:  stats.Report{Node: "a", Kinds: []stats.KindStats{{Kind: "both", InFlight: 3, Places: 2}}},
			Retries: map[string]Retries{"both": {Messages: 1}},
			Keyed:   waiting.Backlogs{"both": {Messages: 1, Oldest: later}, "runs": {Messages: 2, Oldest: first}}, KeyedRuns: map[string]int{"both": 2, "runs": 2},
		},
	}, map[string]error{"c": errors.New("no answer")}, later)
	want := []stats.KindOverview{
		{Kind: "both", Waiting: 7, Oldest: first, Running: 4, Places: 4, Retrying: 1, Nodes: 2, Paused: 1},
		{Kind: "dead", Dead: 4},
		{Kind: "unhandled", Waiting: 1, Oldest: first},
	}
	if !reflect.DeepEqual(o.Kinds, want) {
		t.Errorf("the kinds are\n%+v, want\n%+v", o.Kinds, want)
	}
	if len(o.Reports) != 2 || o.Reports[0].Node != "a" || o.Mail["a"] != 2 || o.Silent["c"] == nil {
		t.Errorf("reports %+v, mail %v, silent %v", o.Reports, o.Mail, o.Silent)
	}
}

// The history of a kind includes the keyed backlogs of all dispatchers, also of those that do not handle it.
func TestHistoryIncludesKeyedBacklog(t *testing.T) {
	series := func(waiting uint64, waited time.Duration) []stats.Point {
		points := make([]stats.Point, meter.PastSteps)
		points[7] = stats.Point{Waiting: waiting, Waited: waited}
		return points
	}
	history := map[string]map[string][]stats.Point{"a": {"k": series(5, time.Second)}, "b": {}}
	addKeyedBacklog(history, map[string]Answer{
		"a": {Report: stats.Report{Kinds: []stats.KindStats{{Kind: "k"}}}, KeyedPast: map[string][]stats.Point{"k": series(100, 0)}},
		"b": {KeyedPast: map[string][]stats.Point{"k": series(20, time.Hour), "unhandled": series(3, time.Minute)}},
	})
	want := map[string]map[string][]stats.Point{
		"a": {"k": series(125, time.Hour)}, "b": {"unhandled": series(3, time.Minute)},
	}
	want["a"]["k"][7].Keyed = 120
	want["b"]["unhandled"][7].Keyed = 3
	if !reflect.DeepEqual(history, want) {
		t.Errorf("the history is %v", history)
	}
}

func TestTookOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c TookOver
		c.Count() // nobody is lost
		c.Lost("a")
		c.Count()
		c.Lost("b")
		c.Count()
		c.Count()
		time.Sleep(attributionWindow + time.Second)
		c.Count()
		if got, want := c.Counts(), map[string]int{"a": 1, "b": 2}; !reflect.DeepEqual(got, want) {
			t.Errorf("taken over: %v, want %v", got, want)
		}
		c.Lost("a")
		if got := c.Counts()["a"]; got != 0 {
			t.Errorf("a new incarnation has %d messages of the one before", got)
		}
	})
}

// A paused node returns the messages that its last pull request still receives. The server counts them as delivered.
func TestUnackedMessagesThatNoNodeHoldsAreBacklog(t *testing.T) {
	first := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	later := first.Add(time.Hour)
	o := New(Stored{
		Work:        waiting.Backlogs{"paused": {Messages: 1, Oldest: later}, "busy": {Messages: 1, Oldest: later}, "started": {}, "abandoned": {}},
		UnackedWork: waiting.Backlogs{"paused": {Messages: 4, Oldest: first}, "busy": {Messages: 2, Oldest: first}, "started": {Messages: 1, Oldest: first}, "abandoned": {Messages: 3, Oldest: first}},
		Mail:        waiting.Backlogs{"a": {}, "gone": {Messages: 1}},
		UnackedMail: waiting.Backlogs{"a": {Messages: 2}, "gone": {Messages: 2}},
	}, map[string]Answer{
		"a": {Report: stats.Report{Kinds: []stats.KindStats{{Kind: "paused"}, {Kind: "busy", InFlight: 2}, {Kind: "started", InFlight: 1}}}},
	}, nil, later)
	want := []stats.KindOverview{
		{Kind: "abandoned", Waiting: 3, Oldest: first},
		{Kind: "busy", Waiting: 1, Oldest: later, Running: 2, Nodes: 1},
		{Kind: "paused", Waiting: 5, Oldest: first, Nodes: 1},
		{Kind: "started", Running: 1, Nodes: 1},
	}
	if !reflect.DeepEqual(o.Kinds, want) || !reflect.DeepEqual(o.Mail, map[string]int{"gone": 3}) {
		t.Errorf("the kinds are\n%+v, want\n%+v\nand the mailboxes are %v", o.Kinds, want, o.Mail)
	}
}

// A message that was pulled for a free slot of its kind can still wait on its node, for a limit that it shares.
func TestWorkThatWaitsOnANodeIsBacklog(t *testing.T) {
	first := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	later := first.Add(time.Hour)
	o := New(Stored{
		Work:        waiting.Backlogs{"busy": {Messages: 1, Oldest: later}, "starved": {}},
		UnackedWork: waiting.Backlogs{"busy": {Messages: 3, Oldest: first}, "starved": {Messages: 2, Oldest: first}},
	}, map[string]Answer{"a": {
		Report: stats.Report{Kinds: []stats.KindStats{{Kind: "busy", InFlight: 1}, {Kind: "pulling"}, {Kind: "starved"}}},
		Work:   waiting.Backlogs{"busy": {Messages: 2, Oldest: first}, "pulling": {Messages: 1, Oldest: first}, "starved": {Messages: 2, Oldest: first}},
	}}, nil, later)
	want := []stats.KindOverview{
		{Kind: "busy", Waiting: 3, Oldest: first, Running: 1, Nodes: 1},
		{Kind: "pulling", Waiting: 1, Oldest: first, Nodes: 1},
		{Kind: "starved", Waiting: 2, Oldest: first, Nodes: 1},
	}
	if !reflect.DeepEqual(o.Kinds, want) {
		t.Errorf("the kinds are\n%+v, want\n%+v", o.Kinds, want)
	}
}
