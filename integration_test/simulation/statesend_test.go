package simulation

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

// A transaction of the bank can start a job and send a keyed statement with state.Send. Both are named after it.

var stateSendRules = []rule{
	{
		"state-send-differs", stateSource,
		"The messages of state.Send are sent and its jobs are started if and only if the call stores a change.",
		(*checker).checkStateSends,
	},
	{
		"state-send-reordered", stateSource,
		"Calls that change the same key send in the order of their commits.",
		(*checker).checkStatementOrder,
	},
	{
		"state-send-late", stateSource,
		"The job of a call with state.Send exists when the call returns, unless that has taken a second.",
		(*checker).checkSentLookups,
	},
}

const statementKey = "statements"

type statement struct{ Transaction string }

func (statement) Kind() string { return "statement.plain" }

func isSending(c *call) bool { return c.Do == program.Transact && c.Value&program.WithSend != 0 }

func (w *world) registerStatements(p *process) {
	cluster.Handle(p.node, func(_ context.Context, m *cluster.Msg[statement]) error {
		logf("%s: gets the statement of %s as %d", p.id, m.Body.Transaction, m.Seq)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.statements = append(w.statements, *m)
		return nil
	})
}

// packSends returns the options of a transaction.
func packSends(ctx context.Context, n *cluster.Node, c *call) ([]cluster.Packed, error) {
	if !isSending(c) {
		return nil, nil
	}

	job, err := jobs.Pack(ctx, n, packedPrefix+c.ID, cluster.Any(), packedJob{})
	if err != nil {
		return nil, err
	}
	messages, err := n.Pack(ctx, cluster.Key(statementKey), statement{c.ID}, cluster.ID(c.ID))
	return append([]cluster.Packed{job}, messages...), err
}

// sentLookup is the result of jobs.Get right after the call that has sent the job.
type sentLookup struct {
	call *call
	err  error
}

// lookUpSentJob follows a call with state.Send that has returned nil.
func (w *world) lookUpSentJob(ctx context.Context, p *process, c *call) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	defer p.enterMachine()()
	_, err := jobs.Get(ctx, p.node, packedPrefix+c.ID)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.sentLookups = append(w.sentLookups, sentLookup{c, err})
}

func (k *checker) checkSentLookups() {
	for _, l := range k.sentLookups {
		c := l.call
		mayHaveStoppedWaiting := c.Deadline > 0 || c.end.at-c.begin.at >= second
		if mayHaveStoppedWaiting || !c.isOK() || countChanges(k.finalBank, c) == 0 {
			continue
		}
		if k.finds(errors.Is(l.err, jobs.ErrNotFound)) {
			k.fail("%s returned nil at %v, but its job was not found", c.ID, c.end)
		}
	}
}

// findFirstStatements returns the lowest sequence of each statement, by transaction.
func (k *checker) findFirstStatements() map[string]uint64 {
	first := map[string]uint64{}
	for _, m := range k.statements {
		if seq, ok := first[m.Body.Transaction]; !ok || m.Seq < seq {
			first[m.Body.Transaction] = m.Seq
		}
	}
	return first
}

func (k *checker) checkStateSends() {
	statements := k.findFirstStatements()
	for _, c := range k.findCalls(isSending) {
		isStored := countChanges(k.finalBank, c) > 0
		check := func(what program.Spec, hasRun bool) {
			isExcused := k.mayBeWithdrawn(what, c.begin.at, forever) || k.countDeadLetters(what.Kind, what.ID) > 0
			isLost := isStored && !hasRun && !isExcused
			if k.finds(isLost || (hasRun && !isStored)) {
				k.fail("%s returned %v at %v (stored: %v), but its %s has run: %v", c.ID, c.err, c.end, isStored, what.Kind, hasRun)
			}
		}

		_, hasStatement := statements[c.ID]
		check(program.Spec{ID: c.ID, Kind: statement{}.Kind(), Key: statementKey}, hasStatement)
		check(program.Spec{ID: packedPrefix + c.ID, Kind: packedJob{}.Kind()}, slices.Contains(k.packedRuns, packedPrefix+c.ID))
	}
}

// checkStatementOrder relies on each account listing its transactions in the order of their commits.
func (k *checker) checkStatementOrder() {
	statements := k.findFirstStatements()
	for _, account := range slices.Sorted(maps.Keys(k.finalBank)) {
		previous := ""
		for _, id := range k.finalBank[account] {
			// An operator can make a statement a dead letter, whose replay has a new sequence.
			spec := program.Spec{ID: id, Kind: statement{}.Kind(), Key: statementKey}
			if statements[id] == 0 || k.mayBeWithdrawn(spec, 0, forever) {
				continue
			}

			if k.finds(statements[id] < statements[previous]) {
				k.fail("%s has changed %s before %s, but its statement is stored later", previous, account, id)
			}
			previous = id
		}
	}
}
