package detector

import (
	"fmt"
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

// From some moment on, the probes to one member end in the same way. When is it marked as dead?
func TestDetector(t *testing.T) {
	const never = 20 * time.Second
	for _, c := range []struct {
		what               string
		answer             Answer
		refutes            bool
		serverDeadFor      time.Duration
		earliest, atLatest time.Duration
	}{
		{"alive", Alive, true, 0, never, never},
		{"crashed", Absent, false, 0, 500 * time.Millisecond, 900 * time.Millisecond},
		{"hangs", Silent, false, 0, 2500 * time.Millisecond, 4 * time.Second},
		{"this node's connection does not work", Unclear, false, 0, never, never},
		{"does not get probes, but changes of its record", Absent, true, 0, never, never},
		{"died with its server", Absent, false, never, 10 * time.Second, 12 * time.Second},
		{"died with its server, which is back", Absent, false, 5 * time.Second, 5 * time.Second, 7 * time.Second},
	} {
		for i := range 10 {
			crash := time.Unix(1e9, 0).Add(time.Duration(i) * 123 * time.Millisecond)
			if got := simulate(c.answer, c.refutes, c.serverDeadFor, crash); got < c.earliest || got > c.atLatest {
				t.Errorf("%s: marked as dead after %v, want %v to %v", c.what, got, c.earliest, c.atLatest)
			}
		}
	}
}

func simulate(answer Answer, refutes bool, serverDeadFor time.Duration, crash time.Time) time.Duration {
	c := newCluster()
	start := crash.Add(-5 * time.Second)
	for _, d := range c.detectors {
		d.Update(c.members)
	}
	for now := start; now.Sub(crash) < 20*time.Second; now = now.Add(25 * time.Millisecond) {
		for _, d := range c.detectors[1:] {
			for actions := d.Tick(now); len(actions) > 0; actions = actions[1:] {
				a := actions[0]
				dead := a.Member.ID == "n0" && now.After(crash)
				switch {
				case a.Kind == Probe && dead:
					a.Answer = answer
				case a.Kind == Probe:
					a.Answer = Alive
				case a.Kind == Suspect:
					if now.Sub(a.Since) < 10*time.Second && now.Sub(crash) < serverDeadFor {
						break
					}
					if c.write(a.Member.ID, d.self); refutes {
						c.write(a.Member.ID, "")
					}
				case a.Kind == DeclareDead && a.Member.Revision == c.members[0].Revision:
					return now.Sub(crash)
				}
				actions = append(actions, d.Done(a, now)...)
			}
		}
	}
	return 20 * time.Second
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
		if next := d.Done(a, now.Add(time.Minute)); len(next) > 0 {
			t.Errorf("after a pause: %v", next)
		}
	}
}
