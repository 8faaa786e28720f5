package simulation

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var limitRules = []rule{
	{
		"cluster-limit", "guarantees.md#limits-on-handlers",
		"ClusterLimit(n) limits a kind to n running handlers in the whole cluster. While nodes disagree, the strictest applies.",
		(*checker).checkClusterLimits,
	},
	{
		"shared-limit", "guarantees.md#limits-on-handlers",
		"SharedLimit(name, n) limits all kinds and subscriptions with that name to n handlers on a node together.",
		(*checker).checkSharedLimits,
	},
	{
		"pool-starves", "guarantees.md#limits-on-handlers",
		"Under a SharedLimit, no backlog starves another kind or path.",
		(*checker).checkPoolFairness,
	},
	{
		"slot-stays-idle", "guarantees.md#limits-on-handlers",
		"Without a cluster-wide limit, every handler slot in the cluster can be busy.",
		(*checker).checkIdleSlots,
	},
	{
		"lane-limit", "guarantees.md#limits-on-handlers",
		"The Concurrency of a lane is never exceeded while nodes join, leave or crash.",
		(*checker).checkLaneLimits,
	},
	{
		"rate-limit", "guarantees.md#limits-on-handlers",
		"RateLimit limits the starts of handlers in the whole cluster, including retries.",
		(*checker).checkRates,
	},
}

// isStillWanted reports whether a run still holds its key. Unless it is a job, that ends when its message is withdrawn.
func (k *checker) isStillWanted(r *run, at duration) bool {
	return isJobKind(r.handler) || !k.mayBeWithdrawn(r.Spec, r.begin.at-second, at)
}

// countConcurrent returns how many matching runs are in progress when the run with an index begins.
func (k *checker) countConcurrent(index int, matches func(*run) bool) (n int) {
	for _, other := range k.runs[:index] {
		if k.runs[index].begin.before(other.end) && matches(other) {
			n++
		}
	}
	return n
}

// countRivals is like countConcurrent for runs that exclude each other. It omits those that may still be returning.
func (k *checker) countRivals(index int, matches func(*run) bool) int {
	return k.countConcurrent(index, func(other *run) bool { return matches(other) && !k.mayBeReturning(other, k.runs[index]) })
}

// isThrottled reports whether a handler has any cluster-wide limit.
func isThrottled(handler string) bool {
	return !strings.HasSuffix(handler, ".plain") && !strings.HasPrefix(handler, program.PlainGroup)
}

func hasLanes(r *run) bool { return strings.HasSuffix(r.handler, ".lanes") }

func (k *checker) checkClusterLimits() {
	for i, r := range k.runs {
		isLimited := strings.HasSuffix(r.handler, ".limit") || r.group == program.ThrottledGroup
		hasSameHandler := func(other *run) bool { return other.handler == r.handler }
		if isLimited && k.finds(k.countRivals(i, hasSameHandler) >= k.findClusterLimit(r)) {
			k.fail("%s starts at %v beyond the ClusterLimit of %s", r.messageID, r.begin, r.handler)
		}
	}
}

// findClusterLimit returns the strictest ClusterLimit among the nodes that are certainly running when r begins.
func (k *checker) findClusterLimit(r *run) int {
	isAlone := slices.Equal(k.listMembers(r.handler), []int{k.Lax})
	admitted := r.begin.at - stall
	if k.Pool > 0 { // A message waits for a slot after it has been admitted.
		admitted = r.sent
	}
	if k.Lax > 0 && (isAlone || r.begin.at < k.findAllJoined() || k.allows(delay, anyMember, admitted, r.begin.at)) {
		return k.Limit + program.Laxity
	}
	return k.Limit
}

func (k *checker) checkSharedLimits() {
	for i, r := range k.runs {
		sharesNode := func(other *run) bool { return other.process == r.process }
		if k.Pool > 0 && k.finds(k.countConcurrent(i, sharesNode) >= k.Pool) {
			k.fail("%s starts at %v beyond the SharedLimit of %s", r.messageID, r.begin, r.process.id)
		}
	}
}

// listUnhinderedWaits yields the first run of each message without limits, key or node, and since when it has been due.
// Only a lack of handler slots can explain such a wait.
func (k *checker) listUnhinderedWaits() iter.Seq2[*run, duration] {
	return func(yield func(*run, duration) bool) {
		holds := k.listHolds()
		for _, c := range k.listFirstCreations() {
			for _, to := range k.listReceivers(c) {
				r, due := k.findNextRun(to.messageID, to.handler, c.begin), c.end.at+c.After
				if r == nil || isThrottled(r.handler) || r.Key+r.To != "" || k.mayBeDelayed(r, c.begin.at) {
					continue
				}
				isHeld := slices.ContainsFunc(holds, func(h hold) bool {
					return h.handler == "" && h.key == "" && h.from <= r.begin.at && due <= h.to
				})
				if !isHeld && !yield(r, due) {
					return
				}
			}
		}
	}
}

// countRunsDuring returns how many matching runs are in progress at some point between two times.
func (k *checker) countRunsDuring(from, to duration, matches func(*run) bool) (n int) {
	for _, r := range k.runs {
		if r.begin.at < to && from < r.end.at && matches(r) {
			n++
		}
	}
	return n
}

func (k *checker) checkIdleSlots() {
	const defaultSlots = 16
	for r, due := range k.listUnhinderedWaits() {
		slots := cmp.Or(k.Slots, defaultSlots) * len(k.listMembers(r.handler))
		busy := k.countRunsDuring(due, due+stall, func(other *run) bool { return other.handler == r.handler })
		if k.Pool == 0 && k.finds(r.begin.at > due+stall && busy < slots) {
			k.fail("%s is due at %v and runs at %v, although only %d of %d slots are busy", r.messageID, due, r.begin, busy, slots)
		}
	}
}

// checkPoolFairness checks the messages whose kind and path run nothing while they wait. The next free slot is theirs, unless
// another kind or path without a handler has waited longer.
func (k *checker) checkPoolFairness() {
	const maxOvertakes = 3
	for r, due := range k.listUnhinderedWaits() {
		sharesClaim := func(other *run) bool {
			isRerouted := k.mayBeRetired(other.To, other.begin.at, cluster.MailReroute, cluster.MailDeadLetter)
			return other.handler == r.handler && (other.To == "" || isRerouted) && (other.Key == "" || r.group != "")
		}
		if k.Pool == 0 || k.countRunsDuring(due, r.begin.at, sharesClaim) > 0 {
			continue
		}
		k.countCase()
		overtakes := map[string]int{} // by kind and path
		for _, other := range k.runs {
			if other.process != r.process || other.begin.at < due+second || !other.begin.before(r.begin) {
				continue
			}
			claim := fmt.Sprint(other.handler, other.Key != "", other.To != "")
			if overtakes[claim]++; overtakes[claim] > maxOvertakes {
				k.fail("%s is due at %v, but %s gets %d slots before it runs at %v",
					r.messageID, due, other.handler, overtakes[claim], r.begin)
			}
		}
	}
}

func (k *checker) checkLaneLimits() {
	for i, r := range k.runs {
		if !hasLanes(r) || r.Key+r.To != "" {
			continue
		}
		sharesLane := func(other *run) bool {
			return other.handler == r.handler && other.Lane == r.Lane && other.Key+other.To == ""
		}
		if k.finds(k.countRivals(i, sharesLane) >= k.Limit) {
			k.fail("%s starts at %v beyond the Concurrency of lane %q", r.messageID, r.begin, r.Lane)
		}
	}
}

func (k *checker) checkRates() {
	if k.Rate == 0 {
		return
	}
	for i, r := range k.runs {
		if !hasLanes(r) && r.group != program.ThrottledGroup {
			continue
		}
		k.countCase()
		starts := 1
		for _, earlier := range slices.Backward(k.runs[:i]) {
			if earlier.handler != r.handler || k.allows(redelivery|overlap, anyMember, earlier.begin.at, r.begin.at) {
				continue
			}
			starts++
			// The token bucket holds one token, and latency can move two starts closer together.
			if shortest := duration(starts-2) * second / duration(k.Rate); r.begin.at-earlier.begin.at+k.grace() < shortest {
				k.fail("%d handlers of %s start from %v to %v", starts, r.handler, earlier.begin, r.begin)
			}
		}
	}
}
