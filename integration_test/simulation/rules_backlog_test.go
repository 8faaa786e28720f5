package simulation

import (
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var backlogRules = []rule{
	{
		"held-beside-idle-node", "guarantees.md#handling",
		"A prefetched message that cannot start moves to an idle node.",
		(*checker).checkIdleNodesGetWork,
	},
}

// abandonedPullDelay is the lifetime of a pull request, and the time to release a delivery that it has swallowed.
const abandonedPullDelay = 4*second + 2*second

// checkIdleNodesGetWork looks at the time before the first run of each message in a work queue without limits.
func (k *checker) checkIdleNodesGetWork() {
	holds := k.listHolds()
	for _, c := range k.listFirstCreations() {
		if c.Kind != program.JobPlain && c.Kind != program.MsgPlain || c.Key+c.To+c.Zone != "" || c.After > 0 || k.Pool > 0 {
			continue
		}
		r := k.findNextRun(c.ID, c.Kind, c.begin)
		if r == nil {
			continue
		}
		since := r.begin.at - second - k.grace()
		resumedBy := since
		// A message that goes to the abandoned pull request of a paused node is held by no node.
		if k.Subscriber != "" || k.Servers > 0 {
			resumedBy -= abandonedPullDelay
		}
		isPaused := slices.ContainsFunc(holds, func(h hold) bool {
			return h.handler+h.key+h.group == "" && h.from <= r.begin.at && h.to >= resumedBy
		})
		if since < c.end.at || isPaused || k.mayBeDelayed(r, c.begin.at) {
			continue
		}
		for _, index := range k.listMembers(c.Kind) {
			isBusy := k.anyRun(func(other *run) bool {
				return other.process.index == index && other.handler == c.Kind && other.begin.at < r.begin.at-k.grace()/2 && other.end.at >= since
			})
			if index != r.process.index && k.finds(!isBusy) {
				k.fail("%s waits until %v, although %s has been idle since %v", c.ID, r.begin, nameMember(index), since)
			}
		}
	}
}
