package keys

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

const smallMaxKeys = 10

func newSmallLab(t *testing.T) *lab {
	l := newLab(t)
	l.memory = sharesPerMemory * runnableShares * bytesPerKey * smallMaxKeys
	return l
}

func TestFullDispatcherCountsListsAndDrainsItsBacklog(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const keyCount, rounds = 60, 2
		var mu sync.Mutex
		order, release := map[string][]string{}, make(chan struct{})
		handle := func(ctx context.Context, m *handler.Message) error {
			select {
			case <-release:
			case <-ctx.Done():
				return ctx.Err()
			}
			mu.Lock()
			defer mu.Unlock()
			key := m.Key
			order[key] = append(order[key], m.ID)
			return nil
		}
		l := newSmallLab(t)
		first, keys := l.join(t, "first", handle), keysOf(0, keyCount)
		for round := range rounds {
			for _, key := range keys {
				first.send(t, key, fmt.Sprint(key, "/", round))
			}
		}
		time.Sleep(time.Second)
		first.visitDispatchers(t.Context(), func(d *dispatcher) {
			if held, _ := d.scheduler.countKeys(); held > 2*smallMaxKeys {
				t.Errorf("the dispatcher holds %d keys", held)
			}
		})
		var report overview.Answer
		if first.Report(t.Context(), &report); report.Keyed["k"].Messages != keyCount*rounds {
			t.Errorf("the backlog is reported as %+v", report.Keyed)
		}
		listed := 0
		for q := (waiting.Query{Limit: 25, Key: []byte(keys[keyCount-1])}); ; {
			page, err := first.ListWaiting(t.Context(), first.messageSubject(0), q)
			if err != nil {
				t.Fatal(err)
			}
			if listed, q.After = listed+len(page.Entries), page.Last; page.Last == 0 {
				break
			}
		}
		if listed != rounds {
			t.Errorf("%d messages of the last key are listed, want %d", listed, rounds)
		}

		l.join(t, l.next(0), handle)
		time.Sleep(time.Second)
		close(release)
		time.Sleep(5 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		for _, key := range keys {
			if got, want := fmt.Sprint(order[key]), fmt.Sprintf("[%s/0 %[1]s/1]", key); got != want {
				t.Errorf("the messages ran as %s, want %s", got, want)
			}
		}
	})
}

func TestBacklogOfAFailingKeyFillsNoDispatcher(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		keys, handled := keysOf(0, 2), make(chan string, 1)
		n := newSmallLab(t).join(t, "n", func(_ context.Context, m *handler.Message) error {
			if m.Key == keys[0] {
				return errors.New("it always fails")
			}
			handled <- m.ID
			return nil
		})
		for i := range 20 * smallMaxKeys {
			n.send(t, keys[0], fmt.Sprint(i))
		}
		n.send(t, keys[1], "other")
		if id := receive(t, handled); id != "other" {
			t.Errorf("%s was handled", id)
		}
	})
}

func TestFailingKeysDelayNoOtherKeyUntilMemoryIsFull(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const maxKeys = runnableShares * smallMaxKeys
		keys, handled := keysOf(0, 3*maxKeys), make(chan string, 1)
		n := newSmallLab(t).join(t, "n", func(_ context.Context, m *handler.Message) error {
			if m.ID != "other" {
				return errors.New("it always fails")
			}
			handled <- m.ID
			return nil
		})
		for _, key := range keys[:maxKeys-1] {
			n.send(t, key, key)
		}
		n.send(t, keys[maxKeys], "other")
		receive(t, handled)

		for _, key := range keys[maxKeys:] {
			n.send(t, key, key)
		}
		time.Sleep(time.Second)
		n.visitDispatchers(t.Context(), func(d *dispatcher) {
			if held, _ := d.scheduler.countKeys(); held > maxKeys+smallMaxKeys {
				t.Errorf("the dispatcher holds %d keys", held)
			}
		})
	})
}

func TestSmallestMachineHoldsAsManyKeysAsACheckpoint(t *testing.T) {
	if b := planBudget(256 << 20 / 10 * 8); b.maxKeys < maxListed {
		t.Errorf("a dispatcher holds %d keys, want %d", b.maxKeys, maxListed)
	}
}

func TestBackfillFitsTheMemoryOfASmallService(t *testing.T) {
	const keys = 130_000 / msgstore.Partitions
	if b := planBudget(200 << 20); b.isExhausted(keys, keys) {
		t.Errorf("%d keys exhaust %+v", keys, b)
	}
}

func TestUnreadMessagesCountTowardTheirOwnKind(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const backfill, payments = 60, 3
		finish := make(chan struct{})
		n := newSmallLab(t).join(t, "n", func(ctx context.Context, _ *handler.Message) error {
			select {
			case <-finish:
			case <-ctx.Done():
			}
			return ctx.Err()
		})
		keys := keysOf(0, backfill+payments)
		for _, key := range keys[:backfill] {
			n.send(t, key, key)
		}
		for _, key := range keys[backfill:] {
			header := nats.Header{msgstore.HeaderKey: {key}, msgstore.HeaderKind: {"payment"}}
			m := msgstore.Message{To: msgstore.Key(key), Kind: "payment", ID: key, Header: header}
			if err := n.Queue.Send(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(blockedAfter)
		for left := backfill; left >= 0; left -= backfill / 3 {
			time.Sleep(time.Second)
			var report overview.Answer
			n.Report(t.Context(), &report)
			if report.Keyed["k"].Messages != left || report.Keyed["payment"].Messages != payments {
				t.Errorf("with %d messages left, the backlogs are %+v", left, report.Keyed)
			}
			if blocked := n.CountBlocked(); (blocked["k"] > 0) != (left > 0) {
				t.Errorf("with %d messages left, the blocked ones are %v", left, blocked)
			}
			for range min(left, backfill/3) {
				finish <- struct{}{}
			}
		}
	})
}
