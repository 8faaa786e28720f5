package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/jobs"
)

// A program has too few jobs and dead letters at a time for a bulk operation to form batches. This file provides enough.

var bulkRules = []rule{
	{
		"bulk-cancel-differs", "jobs.md#cancel-retry-and-delete",
		"CancelAll cancels the jobs that match and no others, and removes their messages from the queues.",
		(*checker).checkBulkCancel,
	},
	{
		"bulk-replay-differs", "messaging.md#dead-letters",
		"ReplayAll sends each dead letter once and in order for its key, also if it is interrupted and repeated.",
		(*checker).checkBulkReplay,
	},
}

const (
	bulkJobs, bulkLetters = 60, 150 // The even jobs are canceled, and the dead letters take more than one batch.
	bulkKeys              = 2
	bulkDelay, bulkDrain  = 40 * second, 90 * second
)

type (
	payout   struct{ N int }
	transfer struct{ N int }
)

func (payout) Kind() string   { return "bulk.payout" }
func (transfer) Kind() string { return "bulk.transfer" }

// bulk is the result of program.Bulk.
type bulk struct {
	program.Op
	err    error
	queued int // the messages of jobs after the cancellation

	mu       sync.Mutex
	isFixed  bool
	ran      map[int]bool    // the jobs
	replayed [bulkKeys][]int // only first runs
	copies   map[uint64]bool // the sequences of the replayed messages
}

func (w *world) playBulk() {
	at := slices.IndexFunc(w.Ops, func(op program.Op) bool { return op.Do == program.Bulk })
	if at < 0 {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), 4*catchUpLimit)
	defer cancel()
	x := &extras{world: w}
	b := &bulk{Op: w.Ops[at], ran: map[int]bool{}, copies: map[uint64]bool{}}
	b.err = b.play(ctx, x)
	x.close()
	logf("bulk: %d queued, ran %v, replayed %v, error: %v", b.queued, b.ran, b.replayed, b.err)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.bulk = b
}

func (b *bulk) play(ctx context.Context, x *extras) error {
	if _, err := x.join(ctx, cluster.Config{Node: "clerk"}, b.register); err != nil {
		return err
	}
	operator, err := x.join(ctx, cluster.Config{Node: "auditor"}, func(*cluster.Node) {})
	if err == nil {
		err = b.replayLetters(ctx, x, operator)
	}
	if err == nil {
		err = b.cancelJobs(ctx, x, operator)
	}
	for end := now() + bulkDrain; err == nil && now() < end && !b.isDrained(); {
		sleep(second)
	}
	return err
}

func (b *bulk) register(node *cluster.Node) {
	jobs.Handle(node, func(_ context.Context, m *cluster.Msg[payout]) (bool, error) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.ran[m.Body.N] = true
		return true, nil
	})
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[transfer]) error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if !b.isFixed {
			return cluster.Permanent(errors.New("the bank is closed"))
		}

		b.copies[m.Seq] = true
		if replayed := &b.replayed[m.Body.N%bulkKeys]; !slices.Contains(*replayed, m.Body.N) {
			*replayed = append(*replayed, m.Body.N)
		}
		return nil
	})
}

func (b *bulk) replayLetters(ctx context.Context, x *extras, operator *cluster.Node) error {
	for key := range bulkKeys {
		var transfers []cluster.Message
		for n := key; n < bulkLetters; n += bulkKeys {
			transfers = append(transfers, transfer{n})
		}
		if err := operator.SendBatch(ctx, cluster.Key(fmt.Sprint("account-", key)), transfers); err != nil {
			return err
		}
	}

	filter := cluster.DeadFilter{Kind: transfer{}.Kind()}
	for dead := 0; dead < bulkLetters; {
		sleep(second)
		groups, err := operator.DeadLetters().Groups(ctx, filter)
		if err != nil {
			return err
		}
		if len(groups) > 0 {
			dead = groups[0].Count
		}
	}
	b.mu.Lock()
	b.isFixed = true
	b.mu.Unlock()

	return b.repeat(ctx, x, func(ctx context.Context) (int, error) { return operator.DeadLetters().ReplayAll(ctx, filter) })
}

func (b *bulk) cancelJobs(ctx context.Context, x *extras, operator *cluster.Node) error {
	items := make([]jobs.BatchItem, bulkJobs)
	for n := range items {
		item := jobs.BatchItem{ID: fmt.Sprint("payout-", n), Message: payout{n}}
		item.Options = []cluster.SendOption{jobs.Label("tenant", fmt.Sprint(n%2))}
		switch n % 3 {
		case 1:
			item.To = cluster.Key(fmt.Sprint("customer-", n%5))
		case 2:
			item.Options = append(item.Options, cluster.After(bulkDelay.Std()))
		}
		items[n] = item
	}

	kind := payout{}.Kind()
	err := operator.PauseKind(ctx, kind)
	if err == nil {
		err = jobs.StartBatch(ctx, operator, items)
	}
	if err == nil {
		sleep(second)
		err = b.repeat(ctx, x, func(ctx context.Context) (int, error) {
			return jobs.CancelAll(ctx, operator, jobs.Filter{Kind: kind, Labels: map[string]string{"tenant": "0"}})
		})
	}
	if err == nil {
		b.queued, err = operator.Queued().Count(ctx, cluster.QueuedFilter{Kind: kind})
	}
	if err != nil {
		return err
	}
	return operator.ResumeKind(ctx, kind)
}

// repeat calls a bulk operation under the fault of b until it succeeds.
func (b *bulk) repeat(ctx context.Context, x *extras, operation func(context.Context) (int, error)) error {
	w := x.world
	var fault sync.WaitGroup
	defer fault.Wait()
	switch verb := program.Verb(b.Name); verb {
	case program.Trap:
		deletes := matchPrefixes("$JS.API.STREAM.MSG.DELETE.")
		w.server.SetTrap(testbed.Trap{Link: x.links[len(x.links)-1], Match: deletes, Effect: trapEffects[program.LoseReply]})
	case program.StepDown:
		fault.Go(func() {
			sleep(10 * w.Latency)
			_ = w.applyServerFault(program.Op{Do: verb, Server: 1 + int(w.Seed%uint64(w.Servers))}) // It may lead nothing.
		})
	}

	first, interrupt := context.WithCancel(ctx)
	defer interrupt()
	if b.For > 0 {
		defer time.AfterFunc(b.For.Std(), interrupt).Stop()
	}
	_, err := operation(first)
	for err != nil && ctx.Err() == nil {
		logf("bulk: repeating after: %v", err)
		sleep(second)
		_, err = operation(ctx)
	}
	return err
}

func (b *bulk) isDrained() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.ran) >= bulkJobs/2 && len(slices.Concat(b.replayed[:]...)) == bulkLetters
}

func (k *checker) checkBulkCancel() {
	b := k.bulk
	if b == nil {
		return
	}
	if b.err != nil {
		k.failAs("/error", "the bulk operations fail: %v", b.err)
		return
	}

	for n := range bulkJobs {
		if isKept := n%2 == 1; k.finds(b.ran[n] != isKept) {
			k.fail("whether job %d has run is %t, although CancelAll has selected the even ones", n, b.ran[n])
		}
	}
	// After a fault, a message may stay until its turn.
	if k.finds(b.Name == "" && b.queued > bulkJobs/2) {
		k.failAs("/backlog", "%d messages are queued after CancelAll, but only %d jobs wait", b.queued, bulkJobs/2)
	}
}

func (k *checker) checkBulkReplay() {
	b := k.bulk
	if b == nil || b.err != nil {
		return
	}

	for key, replayed := range b.replayed {
		if k.finds(len(replayed) != bulkLetters/bulkKeys || !slices.IsSorted(replayed)) {
			k.fail("the replayed messages of key %d are %v, and not all %d in order", key, replayed, bulkLetters/bulkKeys)
		}
	}
	if k.finds(len(b.copies) > bulkLetters) {
		k.failAs("/twice", "%d dead letters have become %d messages", bulkLetters, len(b.copies))
	}
}
