package simulation

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var rushRules = []rule{
	{
		"shared-commit-misreports", "guarantees.md#sending",
		"A send that shares a commit is handled if it returns nil, and is not after ErrNotDelivered.",
		(*checker).checkRushOutcomes,
	},
	{
		"shared-commit-reorders", "guarantees.md#keys",
		"Successive sends to a key keep their order when they share commits with others.",
		(*checker).checkRushOrder,
	},
}

const (
	rushSenders, rushRounds = 72, 4
	rushSyncTime            = 4 * time.Millisecond
)

// rushed is a message of a rush. It has no ID, so its body identifies it.
type rushed struct{ Sender, Round int }

func (rushed) Kind() string { return "rushed" }

// rushHistory is what has happened to those messages. They are too many for the calls and the runs of the history.
type rushHistory struct {
	rushResults map[rushed]result // It lacks those whose sender has crashed.
	rushStarts  []rushed
}

func (w *world) registerRush(p *process) {
	if !w.Does(program.Rush) {
		return
	}
	cluster.Handle(p.node, func(_ context.Context, m *cluster.Msg[rushed]) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.rushStarts = append(w.rushStarts, m.Body)
		return nil
	})
}

func (w *world) performRush(ctx context.Context, p *process, op program.Op) {
	w.recordNodeFault(program.Trap, p.id, op.For) // The other writes of the process are slow too.
	p.link.SetSyncTime(rushSyncTime)
	w.spawnAfter(op.For, func() { p.link.SetSyncTime(0) })
	_ = w.recordCall(p, &call{Do: op.Do, ID: op.ID}, func() error {
		var senders sync.WaitGroup
		for sender := range rushSenders {
			var to cluster.Target = cluster.Any()
			if op.Key != "" {
				to = cluster.Key(fmt.Sprint(op.Key, sender))
			}
			senders.Go(func() {
				for round := range rushRounds {
					m := rushed{sender, round}
					w.recordRushResult(p, m, p.node.Send(ctx, to, m))
				}
			})
		}
		senders.Wait()
		return nil
	})
}

func (w *world) recordRushResult(p *process, m rushed, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.rushResults == nil {
		w.rushResults = map[rushed]result{}
	}
	if !p.isDead {
		w.rushResults[m] = classify(program.Send, err)
	}
	if err != nil {
		logf("%s: sends %v: %v", p.id, m, err)
	}
}

// isRushedDead reports whether crashes have made a message a dead letter.
func (k *checker) isRushedDead(m rushed) bool {
	return slices.ContainsFunc(k.final.dead, func(letter cluster.DeadLetter) bool {
		var body rushed
		return letter.Kind == m.Kind() && json.Unmarshal(letter.Message.Data, &body) == nil && body == m
	})
}

func (k *checker) checkRushOutcomes() {
	for sender := range rushSenders {
		for round := range rushRounds {
			m := rushed{sender, round}
			isHandled := slices.Contains(k.rushStarts, m)
			switch result := k.rushResults[m]; {
			case result == accepted && k.finds(!isHandled && !k.isRushedDead(m)):
				k.fail("message %d of sender %d was accepted, but is neither handled nor a dead letter", round, sender)
			case result == refused && k.finds(isHandled):
				k.fail("message %d of sender %d was refused, but is handled", round, sender)
			}
		}
	}
}

func (k *checker) checkRushOrder() {
	if !slices.ContainsFunc(k.Ops, func(op program.Op) bool { return op.Do == program.Rush && op.Key != "" }) {
		return
	}
	for i, m := range k.rushStarts {
		earlier := rushed{m.Sender, m.Round - 1}
		if k.rushResults[earlier] == accepted && k.finds(slices.Index(k.rushStarts, earlier) > i) {
			k.fail("message %d of sender %d starts before message %d", m.Round, m.Sender, earlier.Round)
		}
	}
}
