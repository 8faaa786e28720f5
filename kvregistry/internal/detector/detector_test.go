package detector

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// cluster is ten detectors, and a store that has the records.
type cluster struct {
	detectors []*Detector
	members   []wire.Member
	revision  uint64
}

func newCluster() *cluster {
	c := &cluster{}
	for i := range 10 {
		id := fmt.Sprint("n", i)
		c.detectors = append(c.detectors, New(id))
		c.members = append(c.members, wire.Member{Record: wire.Record{ID: id, Token: id, Grace: 500}, RingPosition: wire.RingPosition(id)})
	}
	return c
}

// write writes a suspicion into a record, or removes it.
func (c *cluster) write(id, suspect string) {
	for i := range c.members {
		if m := &c.members[i]; m.ID == id {
			c.revision++
			m.Revision, m.Suspect = c.revision, suspect
		}
	}
	for _, d := range c.detectors {
		d.Update(c.members)
	}
}

// never is the length of a simulation.
const never = 20 * time.Second

// fault describes what happens to the member n0. Durations count from the start of the fault.
type fault struct {
	answer  Answer        // result of probes
	lasts   time.Duration // if set, the member answers probes and refutes suspicions again after this time
	refutes bool          // it refutes suspicions throughout
	outage  time.Duration // a server check returns during for this long, and then after
	during  ServerStatus
	after   ServerStatus

	readOnly time.Duration // writes fail for this long
}

// TestDetector checks how long it takes until a member with a given fault is declared dead.
func TestDetector(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	const late = 2200 * ms // a delay that is harmless by itself
	for _, c := range []struct {
		what               string
		fault              fault
		earliest, atLatest time.Duration
	}{
		{"alive", fault{answer: Alive}, never, never},
		{"crashed", fault{answer: Absent, after: ServerUp}, 500 * ms, 900 * ms},
		{"crashed on this node's server", fault{answer: Absent, after: ServerShared}, 500 * ms, 900 * ms},
		{"crashed as the only member on a server that cannot be asked", fault{answer: Absent, after: ServerIsolated}, 2500 * ms, 4 * s},
		{"hangs", fault{answer: Silent, after: ServerUp}, 4 * s, 5 * s},
		{"hangs as the only member on its server", fault{answer: Silent, after: ServerIsolated}, 4 * s, 6 * s},
		{"is late", fault{answer: Silent, lasts: late, after: ServerUp}, never, never},
		{"this node's connection does not work", fault{answer: Unclear}, never, never},
		{"gets no probes but sees its record", fault{answer: Absent, refutes: true, after: ServerUp}, never, never},
		{"died with its server", fault{answer: Absent, outage: never, during: ServerDown}, 10 * s, 12 * s},
		{
			"died with its server, which is back",
			fault{answer: Absent, outage: 5 * s, during: ServerDown, after: ServerUp},
			7500 * ms, 10 * s,
		},
		{
			"died with its in-process server, which led the bucket",
			fault{answer: Absent, outage: 5 * s, during: ServerUnknown, after: ServerShared},
			5500 * ms, 7 * s,
		},
		{
			"died with its in-process server, which is quickly replaced as the leader of the heartbeats",
			fault{answer: Absent, outage: 700 * ms, during: ServerUnknown, after: ServerShared},
			1200 * ms, 1350 * ms,
		},
		{
			"died with its in-process server, which is quickly replaced as the leader of the records",
			fault{answer: Absent, readOnly: 700 * ms, after: ServerShared},
			1200 * ms, 1350 * ms,
		},
		{
			"hangs after its server stalled",
			fault{answer: Silent, outage: 6 * s, during: ServerDown, after: ServerUp},
			10 * s, 13 * s,
		},
		{
			"is late after its server stalled",
			fault{answer: Silent, lasts: 6*s + late, outage: 6 * s, during: ServerDown, after: ServerUp},
			never, never,
		},
		{
			"is late after its server stalled briefly",
			fault{answer: Silent, lasts: 2600*ms + late, outage: 2600 * ms, during: ServerDown, after: ServerUp},
			never, never,
		},
		{
			"is late after its server, which led the bucket, stalled",
			fault{answer: Silent, lasts: 6*s + late, outage: 6 * s, during: ServerUnknown, after: ServerUp},
			never, never,
		},
		{
			"reconnects late after its server restarted",
			fault{answer: Absent, lasts: 4*s + late, outage: 4 * s, during: ServerDown, after: ServerIsolated},
			never, never,
		},
	} {
		for i := range 10 {
			begin := time.Unix(1e9, 0).Add(time.Duration(i) * 123 * ms)
			if got := simulate(c.fault, begin); got < c.earliest || got > c.atLatest {
				t.Errorf("%s: declared dead after %v, want %v to %v", c.what, got, c.earliest, c.atLatest)
				break
			}
		}
	}
}

// simulate returns how long after the fault began n0 is declared dead, or never.
func simulate(f fault, begin time.Time) time.Duration {
	const timeout = 900 * time.Millisecond
	type call struct {
		Action
		d    *Detector
		sent time.Duration
	}
	c := newCluster()
	for _, d := range c.detectors {
		d.Update(c.members)
	}
	var pending []call
	for at := -2 * time.Second; at < never; at += 25 * time.Millisecond {
		now := begin.Add(at)
		failing := at >= 0 && at < cmp.Or(f.lasts, never)
		if c.members[0].Suspect != "" && (f.refutes || !failing) {
			c.write("n0", "")
		}
		calls := pending
		start := func(d *Detector, actions []Action) {
			for _, a := range actions {
				calls = append(calls, call{a, d, at})
			}
		}
		for _, d := range c.detectors[1:] {
			start(d, d.Tick(now))
		}
		for pending = nil; len(calls) > 0; calls = calls[1:] {
			a, blocks := calls[0], false
			current := a.Member.Revision == c.members[0].Revision
			switch {
			case a.Kind == Probe && a.Member.ID == "n0" && failing:
				a.Answer, blocks = f.answer, f.answer == Silent
			case a.Kind == Probe:
				a.Answer = Alive
			case a.Kind == CheckServer && at < f.outage:
				a.Server, blocks = f.during, f.answer == Silent
			case a.Kind == CheckServer:
				a.Server, blocks = f.after, f.answer == Silent && f.after == ServerIsolated
			case at < f.readOnly:
				a.Failed = true
			case a.Kind == Suspect && current:
				c.write(a.Member.ID, a.d.self)
			case a.Kind == DeclareDead && current:
				return at
			}
			if blocks && at-a.sent < timeout {
				pending = append(pending, a)
			} else {
				start(a.d, a.d.Done(a.Action, now))
			}
		}
	}
	return never
}

// Each member has three watchers, and each one probes it once a second at another moment.
func TestProbesAreSpread(t *testing.T) {
	c := newCluster()
	now := time.Unix(1e9, 0)
	probes := map[string][]time.Duration{}
	for _, d := range c.detectors {
		d.Update(c.members)
	}
	for at := time.Duration(0); at < 12*time.Second; at += 25 * time.Millisecond {
		for _, d := range c.detectors {
			for _, a := range d.Tick(now.Add(at)) {
				a.Answer = Alive
				if d.Done(a, now.Add(at)); at > 2*time.Second {
					probes[a.Member.ID] = append(probes[a.Member.ID], at)
				}
			}
		}
	}
	for _, m := range c.members {
		at := probes[m.ID]
		if len(at) < 29 || len(at) > 31 {
			t.Errorf("%s was probed %d times in 10 s", m.ID, len(at))
		}
		for i := range at[1:] {
			if gap := at[i+1] - at[i]; gap > 375*time.Millisecond {
				t.Errorf("%s was not probed for %v", m.ID, gap)
			}
		}
	}
}

// A node that stood still does not blame the others.
func TestPause(t *testing.T) {
	c := newCluster()
	d, now := c.detectors[0], time.Unix(1e9, 0)
	d.Update(c.members)
	probes := d.Tick(now)
	for _, a := range probes {
		a.Answer = Silent
		d.Done(a, now)
		d.Done(a, now)
	}
	if actions := d.Tick(now.Add(time.Minute)); len(actions) > 0 {
		t.Errorf("after a pause: %v", actions)
	}
	for _, a := range probes {
		a.Answer = Silent
		d.Done(a, now.Add(time.Minute))
		check := Action{Kind: CheckServer, Member: a.Member, Server: ServerUp}
		if next := d.Done(check, now.Add(time.Minute)); len(next) > 0 {
			t.Errorf("after a pause: %v", next)
		}
	}
}

// monitorOf returns one of the detectors that probe n0, after its first tick.
func (c *cluster) monitorOf(t *testing.T, now time.Time) (*Detector, Action) {
	t.Helper()
	for _, d := range c.detectors {
		d.Update(c.members)
		if a, ok := findAction(d.Tick(now), Probe); ok {
			return d, a
		}
	}
	t.Fatal("nobody monitors n0")
	return nil, Action{}
}

func findAction(all []Action, kind Kind) (Action, bool) {
	at := slices.IndexFunc(all, func(a Action) bool { return a.Kind == kind && a.Member.ID == "n0" })
	if at < 0 {
		return Action{}, false
	}
	return all[at], true
}

func TestMonitorVouchesForASuspectThatItReaches(t *testing.T) {
	for answer, want := range map[Answer]int{Alive: 1, Absent: 0} {
		c, now := newCluster(), time.Unix(1e9, 0)
		d, probe := c.monitorOf(t, now)
		probe.Answer = answer
		d.Done(probe, now)
		c.write("n0", "another")
		got := 0
		for range 12 { // This leaves 200 ms of the grace period for the probe and the write.
			now = now.Add(25 * time.Millisecond)
			if _, ok := findAction(d.Tick(now), Vouch); ok {
				got++
			}
		}
		if got != want {
			t.Errorf("after the answer %d, it vouches %d times, want %d", answer, got, want)
		}
	}
}

// Each suspicion is refuted before the next tick, as on a fast network.
func TestMemberThatOnlyRefutesIsUnreachableUntilItAnswers(t *testing.T) {
	c, now := newCluster(), time.Unix(1e9, 0)
	d, first := c.monitorOf(t, now)
	pending := []Action{first}
	run := func(period time.Duration, answer Answer) (suspicions int) {
		for end := now.Add(period); now.Before(end); now = now.Add(25 * time.Millisecond) {
			for pending = append(pending, d.Tick(now)...); len(pending) > 0; pending = pending[1:] {
				a := pending[0]
				a.Answer, a.Server = Alive, ServerShared
				if a.Member.ID == "n0" {
					a.Answer = answer
				}
				if a.Kind == Suspect {
					suspicions++
					c.write("n0", d.self)
					c.write("n0", "")
				}
				pending = append(pending, d.Done(a, now)...)
			}
		}
		return suspicions
	}
	if run(2*time.Second, Absent); d.ListUnreachable() != nil {
		t.Error("a brief fault makes the member unreachable")
	}
	if n := run(time.Minute, Absent); n > 12 || !slices.Equal(d.ListUnreachable(), []string{"n0"}) {
		t.Errorf("after %d suspicions in a minute, %v are unreachable", n, d.ListUnreachable())
	}
	if run(11*time.Second, Alive); d.ListUnreachable() != nil {
		t.Error("the member stays unreachable although it answers")
	}
}
