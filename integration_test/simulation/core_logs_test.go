package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/state"
)

// Each value in the store is a list to which updates append their IDs, so it is a log like the topic, and the same
// checks apply to both: every reader sees a prefix of the final log, with all entries that were accepted before.

const stateSource = "guarantees.md#state-and-sql"

var logRules = []rule{
	{
		"update-lost", stateSource,
		"If Update returns nil, the change is stored once. After an error other than ErrUnknown, it is not stored.",
		func(k *checker) { k.checkAppends(program.Update) },
	},
	{
		"update-sees-outdated", stateSource,
		"Changes of a key are serialized, and never decided on an outdated value.",
		func(k *checker) { k.checkReads(program.Update, program.Update, program.Decline) },
	},
	{
		"get-sees-outdated", stateSource,
		"Get sees every change that was accepted before the call, or fails.",
		func(k *checker) { k.checkReads(program.Update, program.GetValue) },
	},
	{
		"message-applied-twice", stateSource,
		"With state.By, a message changes a value once.",
		(*checker).checkAppliedMessages,
	},
	{
		"watcher-differs", stateSource,
		"Watch always yields the latest value.",
		func(k *checker) { k.checkCopies(func(log string) bool { return log != topicName }) },
	},
	{
		"post-lost", eventsSource,
		"If Send returns nil, the topic has the message once. After ErrNotDelivered, it does not.",
		func(k *checker) { k.checkAppends(program.Post) },
	},
	{
		"read-misses-post", eventsSource,
		"Read sees every message that was stored before the call, in the order of the topic.",
		func(k *checker) { k.checkReads(program.Post, program.ReadTopic) },
	},
	{
		"follower-differs", eventsSource,
		"All followers of a topic see the same order, without gaps or duplicates.",
		func(k *checker) { k.checkCopies(func(log string) bool { return log == topicName }) },
	},
}

const topicName = "room"

type post struct{ ID string }

func (post) Kind() string { return "post" }

// entry is an element of a log.
type entry struct{ log, id string }

func logOf(c *call) string { return cmp.Or(c.Name, topicName) }

func (w *world) usesState() bool {
	return slices.ContainsFunc(w.Ops, func(op program.Op) bool { return op.Do == program.Update || op.Performs(program.Apply) })
}

// openStore opens the store on first use. Concurrent callers all do so, which exercises its creation.
func openStore(ctx context.Context, p *process) (*state.Store[[]string], error) {
	if store := p.store.Load(); store != nil {
		return store, nil
	}
	store, err := state.Open[[]string](ctx, p.node, "logs")
	if err == nil {
		p.store.Store(store)
	}
	return store, err
}

func updateValue(ctx context.Context, p *process, c *call) error {
	store, err := openStore(ctx, p)
	if err != nil {
		return err
	}
	_, err = store.Update(ctx, c.Name, func(log *[]string) error {
		if c.Do == program.Decline {
			c.seen = *log
			return errScripted
		}
		*log = append(*log, c.ID)
		c.seen = *log
		return nil
	})
	if errors.Is(err, errScripted) {
		return nil
	}
	return err
}

func getValue(ctx context.Context, p *process, c *call) error {
	store, err := openStore(ctx, p)
	if err != nil {
		return err
	}
	c.seen, err = store.Get(ctx, c.Name)
	if errors.Is(err, state.ErrNotFound) {
		return nil
	}
	return err
}

// applyMessage appends a message to the value of its key. A replayed dead letter has a new sequence number.
func (w *world) applyMessage(ctx context.Context, r *run) error {
	store, err := openStore(ctx, r.process)
	if err != nil {
		return err
	}
	e := entry{r.Key, fmt.Sprint(r.ID, "@", r.seq)}
	_, err = store.Update(ctx, e.log, func(log *[]string) error {
		*log = append(*log, e.id)
		return nil
	}, state.By(&cluster.Msg[body]{Key: r.Key, Seq: r.seq, Fence: r.fence}))
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.applied = append(w.applied, e)
	}
	return err
}

func (w *world) setCopy(p *process, log string, entries []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p.copies[log] = entries
}

func (w *world) watchStore(ctx context.Context, p *process) {
	store, err := openStore(ctx, p)
	for ; err != nil; store, err = openStore(ctx, p) {
		if !wait(ctx.Done(), second) {
			return
		}
	}
	for change, err := range store.Watch(ctx) {
		if err != nil {
			logf("%s: watches the store: %v", p.id, err)
			continue
		}
		w.setCopy(p, change.Key, change.Value)
	}
}

// followTopic resumes after an error, as a browser would. No message is ever removed, so ErrRemoved excuses no gap.
func (w *world) followTopic(ctx context.Context, p *process) {
	var seen []string
	var position uint64
	for isUp := true; isUp; isUp = wait(ctx.Done(), second) {
		for m, err := range cluster.Follow[post](ctx, p.node, topicName, cluster.Since(position)) {
			if err != nil {
				logf("%s: follows the topic: %v", p.id, err)
				break
			}
			position = m.Seq
			seen = append(seen, m.Body.ID)
			w.setCopy(p, topicName, seen)
		}
	}
}

func readTopic(ctx context.Context, n *cluster.Node) (ids []string, err error) {
	for m, err := range cluster.Read[post](ctx, n, topicName, cluster.Since(0)) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, m.Body.ID)
	}
	return ids, nil
}

func (w *world) readLogs() (logs map[string][]string, err error) {
	p := w.findLive(observer)
	if p == nil {
		return nil, errCrashed
	}
	defer p.enterMachine()()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	logs = map[string][]string{}
	if w.usesState() {
		store, err := openStore(ctx, p)
		if err != nil {
			return nil, err
		}
		if logs, err = store.All(ctx); err != nil {
			return nil, err
		}
	}
	if w.Does(program.Post) {
		logs[topicName], err = readTopic(ctx, p.node)
	}
	return logs, err
}

func (k *checker) countEntries(e entry) (n int) {
	for _, id := range k.logs[e.log] {
		if id == e.id {
			n++
		}
	}
	return n
}

func isPrefix(prefix, log []string) bool {
	return slices.Equal(prefix, log[:min(len(prefix), len(log))])
}

func (k *checker) checkAppends(verb program.Verb) {
	for _, c := range k.findCalls(is(verb)) {
		n := k.countEntries(entry{logOf(c), c.ID})
		isRefused := c.hasReturned() && c.err != nil && !errors.Is(c.err, cluster.ErrUnknown)
		if k.finds(n > 1 || c.isOK() && n == 0 || isRefused && n > 0) {
			k.fail("%s returned %v at %v, and is stored %d times (reading it: %v)", c.ID, c.err, c.end, n, k.logsErr)
		}
		isHealthy := c.process.isUp(c.begin.at, c.end.at) && !k.isDisrupted(onNodes(c.process.id), c.begin.at, c.end.at)
		if isHealthy && errors.Is(c.err, cluster.ErrMissing) {
			k.failAs("-stream", "%s fails at %v: %v", c.ID, c.end, c.err)
		}
	}
}

func (k *checker) checkReads(write program.Verb, reads ...program.Verb) {
	for _, c := range k.findAccepted(is(reads...)) {
		if final := k.logs[logOf(c)]; k.finds(!isPrefix(c.seen, final)) {
			k.fail("%s sees %v at %v, but in the end there is %v", c.ID, c.seen, c.end, final)
		}
		for _, earlier := range k.findAccepted(is(write)) {
			if logOf(earlier) == logOf(c) && earlier.end.before(c.begin) && !slices.Contains(c.seen, earlier.ID) {
				k.fail("%s returned nil at %v, but %s does not see it at %v", earlier.ID, earlier.end, c.ID, c.begin)
			}
		}
	}
}

func (k *checker) checkAppliedMessages() {
	for _, e := range k.applied {
		if n := k.countEntries(e); k.finds(n != 1) {
			k.fail("%s has changed the value of %s %d times", e.id, e.log, n)
		}
	}
}

// checkCopies checks what the processes have followed. Those that were running at rest must have seen everything.
func (k *checker) checkCopies(isChecked func(log string) bool) {
	for _, log := range slices.Sorted(maps.Keys(k.logs)) {
		for _, p := range k.lives {
			got, want := p.copies[log], k.logs[log]
			isBehind := len(got) < len(want) && p.isUp(k.coreRead-stall, k.coreRead-1)
			if isChecked(log) && k.finds(isBehind || !isPrefix(got, want)) {
				k.fail("%s has seen %v of %s, instead of %v", p.id, got, log, want)
			}
		}
	}
}
