package simulation

import (
	"context"
	"errors"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var callRules = []rule{
	{
		"call-misreports", "guarantees.md#calls",
		"A call returns one node's reply, or an error that says whether the handler ran.",
		(*checker).checkReplies,
	},
	{
		"call-repeats", "guarantees.md#calls",
		"A call is repeated only with Idempotent.",
		(*checker).checkRepeatedCalls,
	},
	{
		"call-fails", "guarantees.md#handling",
		"A rolling restart fails no call, and a crash fails no idempotent call that another node can answer.",
		(*checker).checkCallsSucceed,
	},
	{
		"gather-misses", "cluster.md#scatter-gather",
		"Gather yields exactly one reply or error for each node.",
		(*checker).checkGathers,
	},
}

// request carries its operation to the handler.
type request struct{ Op program.Op }

func (request) Kind() string { return "rpc" }
func (request) Returns(int)  {}

// answer is one run of the handler for calls. It replies with begin.order.
type answer struct {
	program.Spec
	process *process
	begin   stamp
}

// reply is the result of a call, or one of those of a gather.
type reply struct {
	node  string // for a gather
	value int
	err   error
}

func (w *world) answerCall(ctx context.Context, p *process, q request) (int, error) {
	w.mu.Lock()
	a := answer{q.Op.Spec, p, w.stampLocked()}
	if !p.isDead {
		w.answers = append(w.answers, a)
		logf("%s: answers %s", p.id, a.ID)
	}
	w.mu.Unlock()
	err := work(ctx, q.Op.For)
	<-p.link.Thawed()
	if q.Op.Fails {
		err = errScripted
	}
	return a.begin.order, err
}

func callMember(ctx context.Context, n *cluster.Node, c *call) error {
	to := cluster.Any(selectZone(c.Zone)...)
	if c.To != "" {
		to = cluster.To(c.To)
	}
	var options []cluster.CallOption
	if c.Idempotent {
		options = append(options, cluster.Idempotent())
	}
	value, err := cluster.Call(ctx, n, to, request{c.Op}, options...)
	c.replies = []reply{{value: value, err: err}}
	return err
}

func gatherReplies(ctx context.Context, n *cluster.Node, c *call) error {
	var errs []error
	for a, err := range cluster.Gather(ctx, n, cluster.All(selectZone(c.Zone)...), request{c.Op}) {
		c.replies = append(c.replies, reply{a.Node, a.Body, err})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// listAnswers returns the runs of the handler that belong to a reply.
func (k *checker) listAnswers(c *call, r reply) []answer {
	return slices.DeleteFunc(slices.Clone(k.answers), func(a answer) bool {
		return a.ID != c.ID || r.node != "" && a.process.id != r.node
	})
}

func (r reply) isFromHandler() bool {
	_, hasFailed := errors.AsType[*cluster.HandlerError](r.err)
	return r.err == nil || hasFailed
}

func (k *checker) checkReplies() {
	for _, c := range k.findCalls(is(program.Call, program.Gather), (*call).hasReturned) {
		for _, r := range c.replies {
			answers := k.listAnswers(c, r)
			isTrue := errors.Is(r.err, cluster.ErrUnknown)
			switch {
			case r.err == nil:
				isTrue = !c.Fails && slices.ContainsFunc(answers, func(a answer) bool { return a.begin.order == r.value })
			case r.isFromHandler():
				isTrue = len(answers) > 0
			case errors.Is(r.err, cluster.ErrNotDelivered):
				isTrue = len(answers) == 0
			}
			if k.finds(!isTrue) {
				k.fail("%s returns %d and %v at %v, and its handler has run %d times", c.ID, r.value, r.err, c.end, len(answers))
			}
		}
	}
}

func (k *checker) checkRepeatedCalls() {
	for _, c := range k.findCalls(is(program.Call, program.Gather)) {
		for _, r := range c.replies {
			if answers := k.listAnswers(c, r); !c.Idempotent && k.finds(len(answers) > 1) {
				k.fail("the handler of %s runs at %v and at %v", c.ID, answers[0].begin, answers[1].begin)
			}
		}
	}
}

// listReachable returns the members that a call addresses, and that its caller must know and reach throughout.
func (k *checker) listReachable(c *call) []*process {
	from, to := c.begin.at, c.end.at
	return slices.DeleteFunc(slices.Clone(k.lives), func(p *process) bool {
		isUp := p.isUp(from-k.grace(), to) && c.process.isUp(from, to) && !k.isDisrupted(onNodes(p.id, c.process.id), from, to)
		return !anyMember(p.id) || !c.Addresses(p.index) || !isUp
	})
}

func (k *checker) checkCallsSucceed() {
	for _, c := range k.findCalls(is(program.Call)) {
		mayBeLost := slices.ContainsFunc(k.findWindows(delay, anyMember, c.begin.at, c.end.at), func(w window) bool {
			return w.verb != program.Leave && (w.verb != program.Kill || !c.Idempotent)
		})
		if c.Deadline == 0 && !mayBeLost && len(k.listReachable(c)) > 0 && k.finds(!c.replies[0].isFromHandler()) {
			k.fail("%s fails at %v: %v", c.ID, c.end, c.err)
		}
	}
}

func (k *checker) checkGathers() {
	for _, c := range k.findCalls(is(program.Gather)) {
		for _, p := range k.listReachable(c) {
			own := slices.DeleteFunc(slices.Clone(c.replies), func(r reply) bool { return r.node != p.id })
			if k.finds(len(own) != 1 || c.Deadline == 0 && !own[0].isFromHandler()) {
				k.fail("%s yields %v for %s at %v", c.ID, own, p.id, c.end)
			}
		}
	}
}
