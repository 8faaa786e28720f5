package natsraft

import (
	"cmp"
	"fmt"
	"reflect"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// nats-server does not log the messages of a leader, but a group receives them through a queue, which can call a function to
// measure each element. This file uses that function as a hook. A version with other names leaves the messages unchanged, which
// ProveFilter detects.
const entryQueueFormat = "[ACC:%s] RAFT '%s' appendEntry"

// leaderJudge decides whose entries and heartbeats a server answers.
type leaderJudge interface {
	// IsRecovering must stay false once it has been.
	IsRecovering(group string) bool
	follows(group string, term uint64) bool
}

// entryQueue holds private fields of the queue of a group.
type entryQueue struct {
	mu      sync.Locker
	entries reflect.Value // a slice of pointers
	measure reflect.Value // a function from an entry to its size, which the queue calls with mu held
}

// filterEntries voids the messages of the leaders that a group must not follow, for as long as it is recovering. The group must
// not be running yet.
func filterEntries(srv *server.Server, group string, judge leaderJudge) {
	q, ok := findEntryQueue(srv, group)
	if !ok {
		return
	}

	hook := func(args []reflect.Value) []reflect.Value {
		if judge.IsRecovering(group) {
			voidEntry(args[0].Interface(), group, judge)
		} else {
			q.measure.SetZero()
		}
		return []reflect.Value{reflect.ValueOf(uint64(0))}
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.measure.Set(reflect.MakeFunc(q.measure.Type(), hook))
	for _, entry := range q.entries.Seq2() { // The group has subscribed before it logged its start.
		voidEntry(entry.Interface(), group, judge)
	}
}

func findEntryQueue(srv *server.Server, group string) (q entryQueue, ok bool) {
	queues := findField[sync.Map](srv, "ipQueues")
	if queues == nil {
		return entryQueue{}, false
	}

	for _, account := range raftAccounts() {
		queue, _ := queues.Load(fmt.Sprintf(entryQueueFormat, account, group))
		q.mu, _ = queue.(sync.Locker)
		q.entries = exposeField(queue, "elts")
		q.measure = exposeField(queue, "calc")
		if q.mu != nil && q.entries.Kind() == reflect.Slice && q.measure.IsValid() {
			in := []reflect.Type{q.entries.Type().Elem()}
			out := []reflect.Type{reflect.TypeFor[uint64]()}
			return q, q.measure.Type() == reflect.FuncOf(in, out, false)
		}
	}
	return entryQueue{}, false
}

// voidEntry makes the message of an unconfirmed leader look like a remnant of an abandoned catch-up. nats-server ignores those
// without an answer, but still resets its election timer. If the message were dropped, the server would campaign against a
// leader that may well be healthy.
func voidEntry(entry any, group string, judge leaderJudge) {
	entryTerm := findField[uint64](entry, "term")
	catchUpTerm := findField[uint64](entry, "lterm") // In a catch-up, the leader's term is later than that of the entry.
	subscription := exposeField(entry, "sub")
	if entryTerm == nil || catchUpTerm == nil || subscription.Kind() != reflect.Pointer {
		return
	}

	if !judge.follows(group, cmp.Or(*catchUpTerm, *entryTerm)) {
		*catchUpTerm = 0
		subscription.Set(reflect.New(subscription.Type().Elem()))
	}
}
