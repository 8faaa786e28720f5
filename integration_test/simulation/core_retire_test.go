package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// The rules for delivery check that retiring loses no message.

const (
	retirementSource = "operations.md#retire-a-node"
	// mailMoveTime is how long the members may take to empty the mailbox of a retired node.
	mailMoveTime = 2 * second
)

var retirementRules = []rule{
	{
		"live-node-retired", retirementSource,
		"Retire refuses a member that is online, and does not affect one that returns.",
		(*checker).checkRetiredWereOffline,
	},
	{
		"retired-mail-stays", retirementSource,
		"The other members empty the mailbox of a retired node within seconds.",
		(*checker).checkRetiredMailboxes,
	},
}

// retiredMailbox is the contents of a mailbox some time after its node was retired.
type retiredMailbox struct {
	retirement *call
	at         duration
	ids        []string
}

func (w *world) retireMember(p *process, op program.Op) {
	sleep(op.For)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := &call{Op: op}
	if w.recordCall(p, c, func() error { return p.node.Retire(ctx, op.To, cluster.MailPolicy(op.Name)) }) != nil {
		return
	}
	sleep(mailMoveTime + 100*w.Latency)
	box := retiredMailbox{retirement: c}
	for m, err := range p.node.Queued().Find(ctx, cluster.QueuedFilter{Node: op.To, State: cluster.QueuedReady}) {
		if err != nil {
			return
		}
		box.ids = append(box.ids, m.ID)
	}
	box.at = now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.retired = append(w.retired, box)
}

// mayBeRetired reports whether a member may have been retired with one of some policies by a time.
func (k *checker) mayBeRetired(member string, by duration, policies ...cluster.MailPolicy) bool {
	return slices.ContainsFunc(k.findCalls(is(program.Retire)), func(c *call) bool {
		// A call whose write has succeeded still fails if the member returns before the call has confirmed that.
		return c.To == member && c.begin.at <= by && slices.Contains(policies, cluster.MailPolicy(c.Name))
	})
}

// mayBeRetiredDuring reports whether a member may have been retired before a send, and had not returned.
func (k *checker) mayBeRetiredDuring(member string, send *call) bool {
	isConnected := !k.isDisrupted(onNodes(member), send.begin.at, send.end.at)
	return slices.ContainsFunc(k.findCalls(is(program.Retire)), func(c *call) bool {
		hasReturned := func(p *process) bool {
			hasJoinedSince := p.joinErr == nil && c.end.at < p.joined && p.joined < send.begin.at
			isOnline := isConnected && p.isUp(send.begin.at, send.end.at)
			return p.id == member && (hasJoinedSince || isOnline)
		}
		return c.To == member && c.begin.at <= send.end.at && !slices.ContainsFunc(k.lives, hasReturned)
	})
}

// mayBeDeadByRetirement reports whether a retirement may have made a message for a target a dead letter by a time. Either
// policy does that with the retry of a broadcast.
func (k *checker) mayBeDeadByRetirement(to string, by duration) bool {
	if to == program.Everyone {
		return k.mayHappen(0, by, is(program.Retire))
	}
	return k.mayBeRetired(to, by, cluster.MailDeadLetter)
}

func (k *checker) checkRetiredWereOffline() {
	for _, c := range k.findCalls(is(program.Retire)) {
		isUp := func(p *process) bool { return p.id == c.To && p.isUp(c.begin.at, c.end.at) }
		if slices.ContainsFunc(k.lives, isUp) && !k.isDisrupted(onNodes(c.To), c.begin.at, c.end.at) && k.finds(c.isOK()) {
			k.fail("%s is online, but is retired at %v", c.To, c.end)
		}
	}
	for _, v := range k.views {
		for _, m := range v.Members {
			if m.Retired || m.Mail != cluster.MailKeep {
				k.fail("at rest, %s is online with the mail policy %s (retired: %v)", m.ID, m.Mail, m.Retired)
			}
		}
	}
}

func (k *checker) checkRetiredMailboxes() {
	for _, box := range k.retired {
		c := box.retirement
		others := func(node string) bool { return node != c.To && anyMember(node) }
		isRunning := func(p *process) bool { return p.id == c.To && p.started <= box.at && c.begin.at < p.died }
		if k.Nodes < 2 || slices.ContainsFunc(k.lives, isRunning) || k.allows(delay, others, c.begin.at, box.at) {
			continue
		}
		// A message that falls due afterwards has a minute.
		wasWaiting := func(id string) bool {
			return len(k.findAccepted(is(program.Send), withID(id), func(send *call) bool {
				return send.To == c.To && send.After == 0 && len(send.Script) == 0 && send.end.before(c.begin)
			})) > 0
		}
		if k.finds(slices.ContainsFunc(box.ids, wasWaiting)) {
			k.fail("%s is retired at %v, but at %v its mailbox holds %q", c.To, c.end, box.at, box.ids)
		}
	}
}
