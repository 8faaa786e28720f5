package simulation

import (
	"errors"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// The servers of the testbed do not withdraw as embedded ones do, so these rules depend on the elections that the nodes provoke.

// listLoneHangs returns the hung disks that coincide with no other fault, in a world whose links are not slow.
func (k *checker) listLoneHangs() (hangs []fault) {
	for _, f := range k.faults {
		coincides := func(w window) bool {
			isOther := w.verb != f.verb || w.from != f.from
			return isOther && w.effects&delay != 0 && w.from <= f.to && f.from <= w.until
		}
		if f.verb == program.HangDisk && k.slowness() <= second && !slices.ContainsFunc(k.windows, coincides) {
			hangs = append(hangs, f)
		}
	}
	return hangs
}

func (k *checker) checkTasksBesideHangs() {
	const maxGap = 25 * second // The buckets of members and of locks can need an election each.
	if len(k.lists) == 0 {
		return
	}
	for _, f := range k.listLoneHangs() {
		from := max(f.from, k.lists[0].since)
		if !slices.ContainsFunc(k.lives, func(p *process) bool { return anyMember(p.id) && p.isUp(f.from, f.to) }) {
			continue
		}
		for _, key := range steadyKeys {
			if gap := k.measureLongestGap(taskPrefix+key, from, f.to); k.finds(gap > maxGap) {
				k.fail("the task %s does not run for %v after the disk of server %d hangs at %v", key, gap, f.server, f.from)
			}
		}
	}
}

// measureLongestGap returns the longest time in a period for which nobody holds a name.
func (k *checker) measureLongestGap(name string, from, to duration) (gap duration) {
	for _, t := range k.terms {
		if t.Name == name && t.begin < to {
			gap = max(gap, t.begin-from)
			from = max(from, t.end)
		}
	}
	return max(gap, to-from)
}

// checkTermsBesideHangs needs embedded servers, because the history does not say which server any other node uses.
func (k *checker) checkTermsBesideHangs() {
	if !k.Embedded || k.ElectionTimeout == 0 {
		return
	}
	for _, f := range k.listLoneHangs() {
		for _, t := range k.terms {
			isHealthy := anyMember(t.process.id) && t.process.index <= k.Servers && t.process.index != f.server
			isExposed := t.begin <= f.to && f.from <= t.end
			if isHealthy && isExposed && k.finds(t.end <= f.to && errors.Is(t.cause, cluster.ErrTermEnded)) {
				k.fail("%s loses %s at %v, while the disk of server %d hangs", t.process.id, t.Name, t.end, f.server)
			}
		}
	}
}
