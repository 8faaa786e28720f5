//go:build long

package story

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
)

// A difference is an observation that the weeks have made unequally often.
type difference struct {
	observation
	before, after int
	example       string
	reason        string // empty if no table explains the difference
}

func (d difference) String() string {
	return fmt.Sprintf("%s: %q: %d with the previous release, %d with the working tree (%s)",
		d.step, d.observation, d.before, d.after, cmp.Or(d.reason, d.example))
}

func startsWith(pattern string) *regexp.Regexp { return regexp.MustCompile("^(?:" + pattern + ")") }

// repeat matches a redelivery, or a failure after which the service tries again.
var repeat = startsWith(`[\w-]+: (repeated|error) `)

func (o observation) isRepeat() bool { return repeat.MatchString(o.String()) }

func (c change) covers(e entry) bool {
	isInStep := c.inStep == nil || c.inStep(e.step)
	return e.author == c.only && isInStep && c.pattern.MatchString(e.String())
}

func compareWeeks(before, after *journal, changes []change) (all []difference) {
	for _, c := range changes {
		for _, d := range listDifferences(before, after, c.covers) {
			d.reason = "changed: " + c.reason
			all = append(all, d)
		}
	}

	isUnchanged := func(e entry) bool {
		return !slices.ContainsFunc(changes, func(c change) bool { return c.covers(e) })
	}
	for _, d := range listDifferences(before, after, isUnchanged) {
		d.reason = cmp.Or(explainByRelease(d), explainByRace(d, before, after), explainByRepeats(d, before, after))
		all = append(all, d)
	}
	return all
}

// listDifferences counts the selected entries of both weeks.
func listDifferences(before, after *journal, selects func(entry) bool) (all []difference) {
	indexes := map[observation]int{}
	for _, week := range []*journal{before, after} {
		for _, e := range week.entries {
			if !selects(e) {
				continue
			}
			if _, ok := indexes[e.observation]; !ok {
				indexes[e.observation] = len(all)
				all = append(all, difference{observation: e.observation})
			}

			d := &all[indexes[e.observation]]
			d.example = fmt.Sprintf("last on %s, %s build: %s", e.node, e.author, e.detail)
			if week == before {
				d.before += e.count
			} else {
				d.after += e.count
			}
		}
	}
	return slices.DeleteFunc(all, func(d difference) bool { return d.before == d.after })
}

func (d difference) size() int { return max(d.after-d.before, d.before-d.after) }

// explainByRelease covers the differences in which the working tree has no part.
func explainByRelease(d difference) string {
	switch {
	case d.step == firstStart:
		return "timing: both weeks have run only the previous release so far"
	case d.isRepeat() && d.before > d.after:
		return "timing: the additional failures or redeliveries are in the week of the previous release"
	}
	return ""
}

func explainByRace(d difference, before, after *journal) string {
	happened := always | before.circumstances[d.step] | after.circumstances[d.step]
	for _, r := range races {
		if r.during&happened != 0 && d.size() <= r.atMost && r.pattern.MatchString(d.observation.String()) {
			return "timing: " + r.reason
		}
	}
	return ""
}

var perAttempt = startsWith(`[\w-]+: (hook|counter|WARN a message is a dead letter|WARN a job has failed)`)

// explainByRepeats allows one more call of each hook and one more count for each redelivery or failed try of the same
// operation. Those are observations themselves, and need their own reason.
func explainByRepeats(d difference, before, after *journal) string {
	if !perAttempt.MatchString(d.observation.String()) {
		return ""
	}

	busier := before
	if d.after > d.before {
		busier = after
	}
	repeats := 0
	for _, e := range busier.entries {
		isInStep := d.step == e.step || d.step == wholeWeek
		if isInStep && e.isRepeat() && e.operation == d.operation {
			repeats++
		}
	}

	if d.size() > repeats {
		return ""
	}
	return fmt.Sprintf("timing: the operation was repeated %d times", repeats)
}
