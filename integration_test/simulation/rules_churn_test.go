package simulation

import (
	"errors"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

const recipientSource = "cluster.md#when-a-recipient-is-away"

var churnRules = []rule{
	{
		"needless-notice", recipientSource,
		"A restart of a node or of NATS causes no call of OnMissedBroadcasts.",
		func(k *checker) {
			k.checkNoticesOfPods()
			k.checkNoticesOfMembers()
		},
	},
	{
		"swallowed-notice", "guarantees.md#known-limits",
		"A named node gets each broadcast, or a later call of OnMissedBroadcasts.",
		(*checker).checkBulletinsArrive,
	},
	{
		"eviction-order", "operations.md#departed-nodes",
		"A live node never yields its consumer, and a named node that has just stopped yields last.",
		(*checker).checkEvictionOrder,
	},
	{
		"delayed-broadcast-refused", recipientSource,
		"A delayed broadcast is accepted while a node that matches is restarting.",
		(*checker).checkDelayedBulletins,
	},
	{
		"typo-accepted", recipientSource,
		"A broadcast fails if its selector matches no known node.",
		(*checker).checkMistypedBulletins,
	},
	{
		"broadcast-skips-node", "cluster.md#nodes-without-mail",
		"A broadcast fails if it includes a node with MailNone, and that node handles the broadcasts that were waiting for it.",
		(*checker).checkPodsWithoutMail,
	},
}

func (p *pod) matches(b broadcast) bool { return b.Zone == "" || b.Zone == p.zone }

// checkNoticesOfPods allows a call only after the consumer of a pod was missing, or after a long absence.
func (k *checker) checkNoticesOfPods() {
	hasGap := map[string]bool{}
	lastStop := map[string]duration{}
	for _, p := range k.churn.pods {
		if !p.isAnonymous && !slices.Contains(p.ownersBefore, p.id) {
			hasGap[p.id] = true
		}
		if !p.hasJoined || p.lacksMail {
			continue
		}

		allowed := 0
		if hasGap[p.id] {
			allowed++
		}
		if !p.isAnonymous && p.joinEnded-lastStop[p.id] > churnRetention/2 {
			allowed++
		}
		if k.finds(len(p.notices) > allowed) {
			k.fail("%s has joined at %v, and is told of missed broadcasts at %v, but has cause for %d calls",
				p.id, p.joinEnded, p.notices, allowed)
		}

		hasGap[p.id] = false
		lastStop[p.id] = p.stopped
	}
}

// checkNoticesOfMembers applies to the program itself, with all its faults. Only the first Join of a member and a long absence
// cause a call, which is repeated if a fault keeps the member from recording it.
func (k *checker) checkNoticesOfMembers() {
	if k.Does(program.Retire, program.Outage, program.Grow, program.ReplaceServer) { // These can cost a member its consumer.
		return
	}

	recorded := map[string]duration{}
	for _, n := range k.missedNotices {
		id := n.process.id
		if at, ok := recorded[id]; ok && at < n.at && !k.hasLongAbsence(at, n.at) {
			k.fail("%s is told of missed broadcasts at %v, although its consumer has survived since %v", id, n.at, at)
		}

		settled := n.at + 3*second + 5*k.slowness()
		if n.process.isUp(n.at, settled) && !k.allows(delay, onNodes(id), n.at, settled) {
			recorded[id] = settled
			k.countCase()
		}
	}
}

// hasLongAbsence reports whether the members were stopped, between two times, for about as long as broadcasts are kept. The
// world does that at the end of a program, to reach a message that is due on the next day.
func (k *checker) hasLongAbsence(from, to duration) bool {
	return slices.ContainsFunc(k.faults, func(f fault) bool {
		return f.verb == program.Outage && from <= f.to && f.to <= to && f.to-f.from >= 21*hour
	})
}

func (k *checker) checkBulletinsArrive() {
	for number, b := range k.churn.bulletins {
		for _, p := range k.churn.pods {
			isRecipient := !p.isAnonymous && p.hasJoined && p.joinEnded <= b.at && p.matches(b)
			if b.err != nil || !isRecipient {
				continue
			}

			isInformed := slices.ContainsFunc(k.churn.pods, func(life *pod) bool {
				isTold := slices.ContainsFunc(life.notices, func(at duration) bool { return at >= b.at })
				return life.id == p.id && (isTold || slices.Contains(life.received, number))
			})
			if k.finds(!isInformed) {
				k.fail("%s gets neither bulletin %d of %v nor a later call of OnMissedBroadcasts", p.id, number, b.at)
			}
		}
	}
}

func (k *checker) checkEvictionOrder() {
	latest := map[string]*pod{}
	for _, joiner := range k.churn.pods {
		latest[joiner.id] = joiner
		spared := slices.IndexFunc(joiner.ownersAfter, func(id string) bool {
			return latest[id] != nil && latest[id].isLongGone(joiner.started)
		})

		for _, id := range joiner.ownersBefore {
			if slices.Contains(joiner.ownersAfter, id) {
				continue
			}
			victim := latest[id]
			if victim == nil || victim.stopped > joiner.joinEnded {
				k.fail("%s is running, but loses its consumer while %s joins at %v", id, joiner.id, joiner.started)
				continue
			}

			isRestarting := !victim.isAnonymous && victim.hasJoined && joiner.joinEnded-victim.stopped < 55*second
			if k.finds(isRestarting && spared >= 0) {
				k.fail("%s has stopped at %v, but yields to %s at %v before %s, which is long gone",
					id, victim.stopped, joiner.id, joiner.started, joiner.ownersAfter[spared])
			}
		}
	}
}

// isLongGone reports whether a former member no longer counts as restarting at a time. After a crash, that counts from when
// it is declared dead.
func (p *pod) isLongGone(at duration) bool {
	if p.hasLeft {
		return at-p.stopped > 65*second
	}
	return p.hasJoined && at-p.stopped > 2*minute
}

func (k *checker) checkDelayedBulletins() {
	for number, b := range k.churn.bulletins {
		isKnown := func(p *pod) bool {
			return p.hasJoined && p.matches(b) && p.joinEnded <= b.at && b.at < p.stopped+30*second
		}
		if b.After == 0 || !slices.ContainsFunc(k.churn.pods, isKnown) || k.findPodWithoutMail(b) != nil {
			continue
		}

		if k.finds(errors.Is(b.err, cluster.ErrNoMember) || errors.Is(b.err, cluster.ErrNoHandler)) {
			k.fail("bulletin %d has a delay, but is refused at %v: %v", number, b.at, b.err)
		}
	}
}

func (k *checker) checkMistypedBulletins() {
	for number, b := range k.churn.bulletins {
		if b.Zone == program.Nowhere && k.finds(b.err == nil) {
			k.fail("bulletin %d is accepted at %v, although no node has ever been in its zone", number, b.at)
		}
	}
}

// findPodWithoutMail returns a pod that matches a broadcast and has last joined with MailNone, or nil.
func (k *checker) findPodWithoutMail(b broadcast) *pod {
	hasLaterLife := map[string]bool{}
	for _, p := range slices.Backward(k.churn.pods) {
		if !p.hasJoined || p.joinEnded > b.at || hasLaterLife[p.id] {
			continue
		}
		if p.lacksMail && p.matches(b) {
			return p
		}
		hasLaterLife[p.id] = true
	}
	return nil
}

func (k *checker) checkPodsWithoutMail() {
	for number, b := range k.churn.bulletins {
		if p := k.findPodWithoutMail(b); p != nil && b.at < p.stopped && k.finds(b.err == nil) {
			k.fail("bulletin %d is accepted at %v, although it includes %s, which has MailNone", number, b.at, p.id)
		}
	}

	latest := map[string]*pod{}
	for _, p := range k.churn.pods {
		before := latest[p.id]
		latest[p.id] = p
		hasChangedPolicy := p.lacksMail && p.hasJoined && before != nil && before.hasJoined && !before.lacksMail
		if !hasChangedPolicy || !slices.Contains(p.ownersBefore, p.id) {
			continue
		}

		for number, b := range k.churn.bulletins {
			isRetained := p.started-b.at < churnRetention/2
			wasWaiting := b.err == nil && b.After == 0 && p.matches(b) && before.stopped < b.at && b.at < p.started
			if wasWaiting && isRetained && k.finds(!slices.Contains(p.received, number)) {
				k.fail("%s has changed to MailNone at %v, and loses bulletin %d of %v", p.id, p.started, number, b.at)
			}
		}
	}
}
