package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var shareRules = []rule{
	{
		"weight-ignored", "guarantees.md#limits-on-handlers",
		"Competing lanes, and the kinds under a SharedLimit, share their slots by weight.",
		(*checker).checkWeights,
	},
	{
		"full-pool-holds", "guarantees.md#limits-on-handlers",
		"A node whose SharedLimit is full keeps no message from an idle node.",
		(*checker).checkFullPools,
	},
	{
		"burst-feeds-one-node", "messaging.md#targets",
		"The idle nodes of a work queue share a batch.",
		(*checker).checkBursts,
	},
	{
		"paused-lane-runs", "guarantees.md#limits-on-handlers",
		"No message of a paused lane starts, and the lane drains after its pause.",
		(*checker).checkLanePause,
	},
}

const (
	heavyWeight                = 3
	heavyBacklog, lightBacklog = 36, 20
	shareWork                  = 200 * millisecond

	heavyClass, lightClass, pausedClass = "heavy", "light", "paused"

	burstClass        = "burst"
	bursts, burstSize = 3, 12
)

// share is the body of the kinds below. Class is the lane, or else says which weight the kind has.
type share struct {
	Class string
	Work  duration
}

type (
	heavyShare share
	lightShare share
	laneShare  share
	burstShare share
)

func (heavyShare) Kind() string { return "share.heavy" }
func (lightShare) Kind() string { return "share.light" }
func (laneShare) Kind() string  { return "share.lanes" }
func (burstShare) Kind() string { return "share.burst" }

// shareHistory is what has happened to those kinds.
type shareHistory struct {
	shareRuns            []*run // Spec.Lane is the class.
	pausedFrom, pausedTo duration
}

func (w *world) registerShares(p *process) {
	if w.Does(program.WeighKinds, program.FillPool) {
		pool := cluster.SharedLimit("shares", 1)
		handleShare[heavyShare](w, p, pool, cluster.Weight(heavyWeight))
		handleShare[lightShare](w, p, pool)
	}
	if w.Does(program.Burst) {
		handleShare[burstShare](w, p)
	}
	if w.Does(program.WeighLanes, program.PauseLane) {
		handleShare[laneShare](w, p, cluster.ClusterLimit(1), cluster.PerLane(w.limitShareLane))
	}
}

func (w *world) limitShareLane(lane string) cluster.LaneLimit {
	if lane == heavyClass {
		return cluster.LaneLimit{Weight: heavyWeight}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return cluster.LaneLimit{Paused: lane == pausedClass && w.pausedTo == forever}
}

func handleShare[T interface {
	heavyShare | lightShare | laneShare | burstShare
	cluster.Message
}](w *world, p *process, options ...cluster.HandleOption) {
	cluster.Handle(p.node, func(ctx context.Context, m *cluster.Msg[T]) error {
		s := share(m.Body)
		r := &run{process: p, messageID: m.ID, handler: m.Body.Kind(), sent: sinceEpoch(m.Sent), end: never}
		r.Lane = s.Class
		w.mu.Lock()
		r.begin = w.stampLocked()
		w.shareRuns = append(w.shareRuns, r)
		w.mu.Unlock()
		logf("%s: runs %s %s (%s)", p.id, r.handler, m.ID, s.Class)
		defer w.endRun(r, done)
		_ = work(ctx, s.Work) // A retry would not compete with the others.
		return nil
	}, options...)
}

// performShares records each batch as a call of its own.
func (w *world) performShares(p *process, op program.Op) {
	send := func(to cluster.Target, n int, m cluster.Message) {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		_ = w.recordCall(p, &call{Op: op}, func() error {
			return p.node.SendBatch(ctx, to, slices.Repeat([]cluster.Message{m}, n))
		})
	}
	sendToLane := func(class string, n int) { send(cluster.Lane(class), n, laneShare{class, shareWork}) }
	switch op.Do {
	case program.WeighKinds:
		send(cluster.Any(), lightBacklog, lightShare{lightClass, shareWork})
		send(cluster.Any(), heavyBacklog, heavyShare{heavyClass, shareWork})
	case program.WeighLanes:
		sendToLane(lightClass, lightBacklog)
		sendToLane(heavyClass, heavyBacklog)
	case program.Burst:
		for range bursts {
			sleep(op.For)
			send(cluster.Any(), burstSize, burstShare{burstClass, 2 * second})
		}
	case program.FillPool:
		send(cluster.Any(), 1, lightShare{lightClass, op.For})
		sleep(second)
		send(cluster.Any(), 2*w.Nodes, heavyShare{heavyClass, shareWork})
	default:
		sendToLane(pausedClass, lightBacklog)
		sleep(second)
		w.setLanePause(true)
		sleep(op.For / 2)
		sendToLane(pausedClass, 2)
		sendToLane(lightClass, 2)
		sleep(op.For / 2)
		w.setLanePause(false)
	}
}

func (w *world) setLanePause(isPaused bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pausedTo = w.stampLocked().at
	if isPaused {
		w.pausedFrom = w.pausedTo
		w.pausedTo = forever
	}
	logf("the lane is paused: %t", isPaused)
}

func (k *checker) listShareRuns(inLanes bool, class string) []*run {
	return slices.DeleteFunc(slices.Clone(k.shareRuns), func(r *run) bool { return hasLanes(r) != inLanes || r.Lane != class })
}

func (k *checker) checkWeights() {
	k.checkWeightsOf(program.WeighKinds, k.Nodes)
	k.checkWeightsOf(program.WeighLanes, 1)
}

// checkWeightsOf counts the starts while both classes have a backlog. Each slot can be off by two rounds.
func (k *checker) checkWeightsOf(verb program.Verb, slots int) {
	sends := k.findAccepted(is(verb))
	heavy := k.listShareRuns(verb == program.WeighLanes, heavyClass)
	light := k.listShareRuns(verb == program.WeighLanes, lightClass)
	if len(sends) < 2 || len(heavy) < heavyBacklog || len(light) < lightBacklog {
		return
	}
	from := sends[1].end.at + k.grace()
	to := min(heavy[heavyBacklog-1-slots].begin.at, light[lightBacklog-1-slots].begin.at) - k.grace()/2
	if from >= to || k.allows(delay|redelivery, anyNode, sends[0].begin.at, to) {
		return
	}
	isOutside := func(r *run) bool { return r.begin.at < from || r.begin.at > to }
	heavy, light = slices.DeleteFunc(heavy, isOutside), slices.DeleteFunc(light, isOutside)
	if excess := len(heavy) - heavyWeight*len(light); k.finds(max(excess, -excess) > 2*(heavyWeight+1)*slots) {
		k.fail("%s: from %v to %v, the weights %d and 1 get %d and %d starts", verb, from, to, heavyWeight, len(heavy), len(light))
	}
}

func (k *checker) checkFullPools() {
	for _, r := range k.listShareRuns(false, heavyClass) {
		since := r.begin.at - second/2 - k.grace()
		if since < max(r.sent, k.findAllJoined()) || k.allows(delay|redelivery, anyMember, r.sent, r.begin.at) {
			continue
		}
		for index := 1; index <= k.Nodes; index++ {
			isBusy := slices.ContainsFunc(k.shareRuns, func(other *run) bool {
				isPooled := !hasLanes(other) && other.Lane != burstClass
				return isPooled && other.process.index == index && other.begin.at <= r.begin.at && other.end.at >= since
			})
			if k.finds(!isBusy) {
				k.fail("%s waits until %v, although %s has been idle since %v", r.messageID, r.begin, nameMember(index), since)
			}
		}
	}
}

// checkBursts needs all batches to be lopsided, because a node misses one that arrives while it renews its pull request. A
// distant node gets less by design.
func (k *checker) checkBursts() {
	runs := k.listShareRuns(false, burstClass)
	if len(runs) != bursts*burstSize || k.Nodes < 2 || k.Latency > 5*millisecond {
		return
	}
	judged, lopsided := 0, 0
	for batch := range slices.Chunk(runs, burstSize) {
		if k.allows(delay|redelivery, anyNode, batch[0].sent, batch[burstSize-1].begin.at) {
			continue
		}
		judged++
		if !slices.ContainsFunc(batch, func(r *run) bool { return r.process != batch[0].process }) {
			lopsided++
		}
	}
	if judged > 1 && k.finds(lopsided == judged) {
		k.fail("each of %d batches runs on a single one of %d idle nodes", judged, k.Nodes)
	}
}

// isLanePausedAt reports whether the pause must be in effect at a time. Only a fault at its beginning can delay it.
func (k *checker) isLanePausedAt(lane string, at duration) bool {
	effective := k.pausedFrom + second + k.grace()
	return lane == pausedClass && effective < at && at < k.pausedTo && !k.allows(overlap, anyMember, k.pausedFrom, effective)
}

func (k *checker) checkLanePause() {
	for _, r := range k.listShareRuns(true, pausedClass) {
		if k.finds(k.isLanePausedAt(r.Lane, r.begin.at)) {
			k.fail("%s starts at %v, although its lane has been paused since %v", r.messageID, r.begin, k.pausedFrom)
		}
	}
	if slices.ContainsFunc(k.final.queued, func(m cluster.QueuedMessage) bool { return m.Lane == pausedClass }) {
		k.failAs("-never", "the lane has not drained since its pause ended at %v", k.pausedTo)
	}
}
