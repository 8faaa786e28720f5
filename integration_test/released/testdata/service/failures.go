//go:build sixth

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// This file stores what format 5 records about failures: a pending dead-letter hook, the origin of a dead letter, the
// retry of a broadcast, and the step in which a job has failed.

func init() { features[6] = append(features[6], addFailures) }

type (
	refund  struct{ Text string } // fails for good, and so does its hook on a holding node
	bonus   struct{}              // changes a balance, and becomes a dead letter on a holding node
	notice  struct{}              // is a broadcast that a holding node retries
	payment struct{}              // is a job that fails in a step
)

func (refund) Kind() string  { return "refund" }
func (bonus) Kind() string   { return "bonus" }
func (notice) Kind() string  { return "notice" }
func (payment) Kind() string { return "payment" }

type failures struct{ workflows }

func addFailures(_ context.Context, node *service) error {
	s := failures{newWorkflows(node)}
	cluster.Handle(s.Node, s.handleRefund, cluster.OnDeadLetter(s.buryRefund))
	cluster.Handle(s.Node, s.handleBonus)
	cluster.Handle(s.Node, s.handleNotice)
	jobs.Handle(s.Node, func(ctx context.Context, _ *cluster.Msg[payment]) (string, error) {
		return jobs.Step(ctx, "charge card", func(context.Context) (string, error) {
			return "", cluster.Permanent(errors.New("declined"))
		})
	})
	s.on("store", s.store)
	s.on("verify", s.verify)
	return nil
}

func (s failures) handleRefund(_ context.Context, m *cluster.Msg[refund]) error {
	if !s.spec.Hold {
		s.say("failed", "refund", "the handler runs again although only its hook was pending: "+m.Body.Text)
	}
	return cluster.Permanent(errors.New("account closed"))
}

func (s failures) buryRefund(_ context.Context, _ *cluster.Msg[cluster.Raw], reason error) error {
	if s.spec.Hold {
		return errors.New("the mail server is down")
	}
	if !strings.Contains(reason.Error(), "account closed") {
		s.say("failed", "refund", "the hook gets the reason "+reason.Error())
	}
	return nil
}

func (s failures) handleBonus(ctx context.Context, m *cluster.Msg[bonus]) error {
	accounts, err := state.Open[account](ctx, s.Node, "accounts")
	if err != nil {
		return err
	}
	a, err := accounts.Update(ctx, "bonus", func(a *account) error { a.Balance++; return nil }, state.By(m))
	if err != nil {
		return err
	}
	if s.spec.Hold {
		return cluster.Permanent(errors.New("no receipt"))
	}
	s.say("done", "bonus", fmt.Sprint("balance ", a.Balance))
	return nil
}

func (s failures) handleNotice(context.Context, *cluster.Msg[notice]) error {
	if s.spec.Hold {
		return cluster.RetryAfter(never, errors.New("busy"))
	}
	s.say("done", "notice", "retried")
	return nil
}

// store runs on a holding node. Its argument names the other nodes.
func (s failures) store(ctx context.Context, others string) error {
	err := errors.Join(
		s.Send(ctx, cluster.Any(), refund{"without a key"}),
		s.Send(ctx, cluster.Key("refund"), refund{"with a key"}),
		s.Send(ctx, cluster.Key("bonus"), bonus{}),
		s.Broadcast(ctx, notice{}),
		jobs.Start(ctx, s.Node, "payment", cluster.Any(), payment{}),
	)
	if err != nil {
		return err
	}
	return errors.Join(
		s.awaitBackoffs(ctx, "refund", 2),
		s.awaitBackoffs(ctx, "notice", 1+len(strings.Fields(others))),
		s.await(ctx, "payment", isDead),
		poll(ctx, "the dead letter of the bonus", func() (bool, error) {
			seqs, err := s.listDeadLetters(ctx, "bonus")
			return len(seqs) == 1, err
		}),
	)
}

func (s failures) verify(ctx context.Context, _ string) error {
	if j, err := jobs.Get(ctx, s.Node, "payment"); j.Step != "charge card" {
		return fmt.Errorf("the payment has failed in the step %q: %w", j.Step, err)
	}
	seqs, err := s.listDeadLetters(ctx, "bonus")
	for _, seq := range seqs {
		err = errors.Join(err, s.DeadLetters().Replay(ctx, seq))
	}
	return errors.Join(err,
		poll(ctx, "the end of the notices' backoffs", func() (bool, error) { return s.endBackoffs(ctx, "notice"), nil }),
		poll(ctx, "the dead letters of the refunds", func() (bool, error) {
			s.endBackoffs(ctx, "refund")
			seqs, err := s.listDeadLetters(ctx, "refund")
			return len(seqs) >= 2, err
		}),
	)
}

func (s failures) listDeadLetters(ctx context.Context, kind string) (seqs []uint64, _ error) {
	for letter, err := range s.DeadLetters().List(ctx, kind) {
		if err != nil {
			return nil, err
		}
		seqs = append(seqs, letter.Seq)
	}
	return seqs, nil
}

func (s failures) listBackoffs(ctx context.Context, kind string) (refs []string, _ error) {
	for m, err := range s.Queued().Find(ctx, cluster.QueuedFilter{Kind: kind}) {
		if err != nil {
			return nil, err
		}
		if m.State != cluster.QueuedReady { // A pending hook after the first attempt is listed as delayed.
			refs = append(refs, m.Ref)
		}
	}
	return refs, nil
}

func (s failures) awaitBackoffs(ctx context.Context, kind string, n int) error {
	return poll(ctx, "the backoffs of "+kind, func() (bool, error) {
		refs, err := s.listBackoffs(ctx, kind)
		return len(refs) >= n, err
	})
}

// endBackoffs retries the messages of a kind now, and reports whether that has worked. It fails while a dispatcher is
// being replaced.
func (s failures) endBackoffs(ctx context.Context, kind string) bool {
	refs, err := s.listBackoffs(ctx, kind)
	for _, ref := range refs {
		err = errors.Join(err, s.Queued().RunNow(ctx, ref))
	}
	return err == nil
}
