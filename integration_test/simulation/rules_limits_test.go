package simulation

import (
	"slices"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var limitRules = []rule{
	{
		"cluster-limit", "guarantees.md#concurrency-limits",
		"ClusterLimit(n) limits a kind to n running handlers in the whole cluster.",
		(*checker).checkClusterLimits,
	},
	{
		"lane-limit", "guarantees.md#flow-control",
		"The Concurrency of a lane is never exceeded while nodes join, leave or crash.",
		(*checker).checkLaneLimits,
	},
	{
		"rate-limit", "guarantees.md#flow-control",
		"RateLimit limits the starts of handlers in the whole cluster, including retries.",
		(*checker).checkRates,
	},
}

// longestWork is for how long a handler can continue on a node that has lost its message.
const longestWork = 35 * second

// hasExactLimits reports whether every handler that runs beside r is on a node that the cluster can reach.
func (k *checker) hasExactLimits(r *run) bool {
	return k.isCalm(r.begin.at-longestWork, r.begin.at, program.Leave, program.Kill, program.Outage)
}

// isStillWanted reports whether a run still holds its key or its turn, which ends when its message is withdrawn.
func (k *checker) isStillWanted(r *run, at duration) bool {
	return !k.mayBeWithdrawn(r.Spec, r.begin.at-second, at)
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

// isThrottledEvent reports whether the limits of the throttled group cover a run. A replayed event bypasses the group.
func (k *checker) isThrottledEvent(r *run) bool {
	return r.group == program.ThrottledGroup && !k.mayHappen(0, r.begin.at, is(program.Replay), withKind(r.handler))
}

func hasLanes(r *run) bool { return strings.HasSuffix(r.handler, ".lanes") }

func (k *checker) checkClusterLimits() {
	for i, r := range k.runs {
		isLimited := strings.HasSuffix(r.handler, ".limit") || k.isThrottledEvent(r)
		hasSameHandler := func(other *run) bool { return other.handler == r.handler }
		if isLimited && k.hasExactLimits(r) && k.countConcurrent(i, hasSameHandler) >= k.Limit {
			k.fail("%s starts at %v beyond the ClusterLimit of %s", r.messageID, r.begin, r.handler)
		}
	}
}

func (k *checker) checkLaneLimits() {
	for i, r := range k.runs {
		if !hasLanes(r) || r.Key != "" {
			continue
		}
		isExact := k.hasExactLimits(r)
		// On a node that is cut off or frozen, a handler can continue long after its context was canceled.
		sharesLane := func(other *run) bool {
			isInLane := other.handler == r.handler && other.Lane == r.Lane && other.Key == ""
			return isInLane && (isExact || r.begin.before(other.canceled))
		}
		if k.countConcurrent(i, sharesLane) < k.Limit {
			continue
		}
		suffix := ""
		if !isExact {
			suffix = "-after-fault"
		}
		k.failAs(suffix, "%s starts at %v beyond the Concurrency of lane %q", r.messageID, r.begin, r.Lane)
	}
}

func (k *checker) checkRates() {
	if k.Rate == 0 {
		return
	}
	for i, r := range k.runs {
		if !hasLanes(r) && !k.isThrottledEvent(r) {
			continue
		}
		starts := 1
		for _, earlier := range slices.Backward(k.runs[:i]) {
			if earlier.handler != r.handler || !k.isOrderly(earlier.begin.at, r.begin.at) {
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
