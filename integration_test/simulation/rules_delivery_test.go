package simulation

import (
	"errors"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/wire"
)

var deliveryRules = []rule{
	{
		"lost-message", "guarantees.md#sending",
		"If Send returns nil, the message is handled at least once, or becomes a dead letter.",
		func(k *checker) { k.checkHandled(is(program.Send), func(c *call) bool { return !isBroadcast(c) }) },
	},
	{
		"lost-broadcast", "guarantees.md#sending",
		"Every node that handles the kind receives a broadcast, even one that is down, if it returns within 24 hours.",
		func(k *checker) { k.checkHandled(isBroadcast, k.isRetained) },
	},
	{
		"declared-kind-refused", "guarantees.md#sending",
		"The messages of a kind in Config.Sends are stored even if no node has ever handled it.",
		(*checker).checkDeclaredKinds,
	},
	{
		"lost-event", "guarantees.md#events-and-topics",
		"If Publish returns nil, each consumer group handles the event at least once or gets its own dead letter.",
		func(k *checker) { k.checkHandled(is(program.Publish)) },
	},
	{
		"refused-but-runs", "guarantees.md#sending",
		"After ErrNotDelivered, nothing was stored, and no handler ran or will run.",
		(*checker).checkRefusals,
	},
	{
		"runs-early", "guarantees.md#sending",
		"A message with At or After is delivered when it is due.",
		(*checker).checkDelays,
	},
	{
		"order", "guarantees.md#keys",
		"Messages with the same key run in the order in which they were stored, regardless of their kinds.",
		(*checker).checkOrder,
	},
	{
		"key-overlaps", "guarantees.md#keys",
		"Messages with the same key run sequentially.",
		(*checker).checkKeyOverlaps,
	},
	{
		"fence-decreases", "guarantees.md#keys",
		"The newer run of a key has the higher fencing token.",
		(*checker).checkFences,
	},
}

func isBroadcast(c *call) bool { return c.To == program.Everyone }

// isRetained reports whether no outage has outlasted a broadcast.
func (k *checker) isRetained(c *call) bool {
	return !k.excuses(missedBroadcast, slices.ContainsFunc(k.faults, func(f fault) bool {
		return f.verb == program.Outage && f.to > c.begin.at && f.to-f.from > 23*hour
	}))
}

func (k *checker) checkDeclaredKinds() {
	for _, c := range k.findCalls(creates) {
		if k.Late > 0 && c.To == "" && k.finds(errors.Is(c.err, cluster.ErrNoHandler)) {
			k.fail("%s is refused at %v: %v", c.ID, c.end, c.err)
		}
	}
}

func (k *checker) checkHandled(filters ...filter) {
	for _, c := range k.findAccepted(filters...) {
		for _, to := range k.listReceivers(c) {
			if k.finds(!k.isAccountedFor(c, to)) {
				k.fail("%s was accepted at %v, but %s has neither handled it nor a dead letter", to.messageID, c.end, to.handler)
			}
		}
	}
}

// isAccountedFor reports whether a receiver has handled a message, or has a reason not to.
func (k *checker) isAccountedFor(c *call, to receiver) bool {
	deadLetterMayBeGone := func(r *run) bool {
		return k.mayHappen(r.end.at, forever, is(program.DropDead), withKind(to.handler)) ||
			k.mayBeSkipped(c, to.group, 0, forever)
	}
	hasEnded := k.anyRun(func(r *run) bool {
		return r.messageID == to.messageID && r.handler == to.handler && (r.finishes() || r.dies() && deadLetterMayBeGone(r))
	})
	// Crashes or a retirement can make a message a dead letter, which can then be dropped like any other.
	mayBeDropped := (isPoison(c.Spec) || k.mayBeDeadByRetirement(c.To, forever)) &&
		k.mayHappen(c.begin.at, forever, is(program.DropDead), withKind(to.handler))
	isDead := slices.ContainsFunc(k.final.dead, func(letter cluster.DeadLetter) bool {
		return letter.Kind == to.handler && letter.ID == c.ID && (to.node == "" || findRecipient(letter) == to.node)
	})
	return hasEnded || mayBeDropped || isDead ||
		k.mayBeWithdrawn(c.Spec, c.begin.at, forever) ||
		k.mayBeSkipped(c, to.group, c.begin.at, forever) ||
		k.excuses(retiredReceiver, k.mayBeRetiredDuring(to.node, c))
}

// findRecipient returns the member whose copy of a broadcast a dead letter is. Another member empties a retired one's mailbox.
func findRecipient(letter cluster.DeadLetter) string {
	if family, name := clusterName.ParseSubject(letter.Subject); family == wire.Mailbox {
		member, _, _ := strings.Cut(name, ".")
		return member
	}
	return letter.Node
}

func (k *checker) checkRefusals() {
	for _, r := range k.runs {
		if k.finds(!slices.ContainsFunc(k.findCalls(creates, withID(r.ID)), func(c *call) bool { return c.result != refused })) {
			k.fail("%s runs at %v although every attempt to send it was refused", r.ID, r.begin)
		}
	}
}

func (k *checker) checkDelays() {
	for _, r := range k.runs {
		due := k.findCalls(creates, withID(r.ID))[0].begin.at + r.After
		if r.After > 0 && !k.mayBeExpedited(r, 0) && k.finds(r.begin.at < due-rounding) {
			k.fail("%s runs at %v, but is due at %v", r.ID, r.begin, due)
		}
	}
}

// mayBeExpedited reports whether an operator may have cut the wait for a run short since a time.
func (k *checker) mayBeExpedited(r *run, since duration) bool {
	return k.mayHappen(since, r.begin.at, is(program.Retry, program.SkipUndo, program.RunNow, program.DeadLetter), withID(r.ID)) ||
		k.mayBeRepeatedEvent(r)
}

func (k *checker) checkOrder() {
	keyed := k.findAccepted(is(program.Start, program.Send, program.Publish), func(c *call) bool {
		return c.Key != "" && c.Mode == "" && k.isFirstCreation(c)
	})
	for _, earlier := range keyed {
		for _, later := range keyed {
			// A delayed message joins the order only when it is due.
			if earlier.Key == later.Key && earlier.end.before(later.begin) && earlier.After == 0 && earlier.ID != later.ID {
				for _, to := range k.listReceivers(earlier) {
					k.checkPair(earlier, later, to)
				}
			}
		}
	}
}

// checkPair checks that the first run of a later message follows the end of an earlier one.
func (k *checker) checkPair(earlier, later *call, to receiver) {
	first := k.findRun(func(r *run) bool { return r.ID == later.ID && r.group == to.group && later.begin.before(r.begin) })
	if first == nil {
		return
	}
	from, until := earlier.begin.at, first.begin.at
	hasReleased := k.anyRun(func(r *run) bool {
		isEarlier := r.ID == earlier.ID && r.handler == to.handler && earlier.begin.before(r.begin)
		return isEarlier && r.end.before(first.begin) && r.releasesKey()
	})
	if !k.finds(!hasReleased) || k.mayBeWithdrawn(earlier.Spec, from, until) || k.mayBeSkipped(earlier, to.group, from, until) {
		return
	}
	mayLackNode := to.group != "" && earlier.Kind != later.Kind && k.Omitted != nil && k.allows(delay, anyMember, from, until)
	mayBeDead := isPoison(earlier.Spec) || k.countDeadLetters(to.handler, earlier.ID) > 0
	if k.excuses(noSubscriber, mayLackNode) || mayBeDead && k.mayHaveCrashedOut(earlier.ID, until) {
		return
	}
	suffix := k.suffixIfFaulty(from, until)
	if k.mayHappen(0, from, is(program.Delete), withID(earlier.ID)) {
		suffix = "-of-reused-id"
	}
	k.failAs(suffix, "%s was stored before %s, which runs first at %v (key %s, %s)",
		earlier.ID, later.ID, first.begin, earlier.Key, to.handler)
}

func (k *checker) checkKeyOverlaps() {
	for i, r := range k.runs {
		if r.Key == "" {
			continue
		}
		holdsKey := func(other *run) bool {
			mayBeSkipped := other.group != "" && k.mayHappen(other.begin.at-second, r.begin.at, is(program.Skip))
			return other.Key == r.Key && other.group == r.group && k.isStillWanted(other, r.begin.at) && !mayBeSkipped
		}
		if k.finds(k.countRivals(i, holdsKey) > 0) {
			k.fail("%s starts at %v while another handler of key %s runs", r.messageID, r.begin, r.Key)
		}
	}
}

func (k *checker) checkFences() {
	latest := map[[2]string]*run{}
	for _, r := range k.runs {
		if r.Key == "" || r.fence == 0 {
			continue
		}
		key := [2]string{r.group, r.Key}
		previous := latest[key]
		latest[key] = r
		// A node that has lost the key can still start a run, which then rightly has the lower token.
		if previous != nil && !k.mayBeStale(r) && !k.mayBeRepeatedEvent(r) && k.finds(r.fence <= previous.fence) {
			k.fail("%s has the token %d at %v, after %s had %d", r.messageID, r.fence, r.begin, previous.messageID, previous.fence)
		}
	}
}
