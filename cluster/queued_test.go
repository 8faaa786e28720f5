package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type chore struct{ Name string }

func (chore) Kind() string { return "chore" }

// queueLab is a cluster with an operator. The name of a chore says what its handler does: one that starts with "fail"
// fails once and is retried after an hour, and one that starts with "slow" runs until release is called.
type queueLab struct {
	*testing.T
	server   *natstest.Mem
	operator *cluster.Node
	queued   cluster.QueuedMessages
	released chan struct{}

	mu   sync.Mutex
	done []string
}

func withQueueLab(t *testing.T, test func(l *queueLab)) {
	t.Helper()
	natstest.Bubble(t, func(t *testing.T) {
		l := &queueLab{T: t, server: natstest.Memory(t), released: make(chan struct{})}
		l.operator = startNode(t, l.server.Dial(t), cluster.Config{}, nil)
		l.queued = l.operator.Queued()
		test(l)
	})
}

func (l *queueLab) startWorker(id string, opts ...cluster.HandleOption) *cluster.Node {
	defer l.settle()
	return startNode(l.T, l.server.Dial(l.T), cluster.Config{Node: id}, func(n *cluster.Node) {
		handleGreetings(n)
		cluster.Handle(n, l.handle, append(opts, cluster.TimeLimit(time.Hour))...)
	})
}

func (l *queueLab) handle(ctx context.Context, m *cluster.Msg[chore]) error {
	if strings.HasPrefix(m.Body.Name, "fail") && m.Attempt == 1 {
		return cluster.RetryAfter(time.Hour, errors.New("failed"))
	}
	if m.Body.Name == "snooze" {
		return cluster.Snooze(time.Hour)
	}
	if strings.HasPrefix(m.Body.Name, "slow") {
		select {
		case <-l.released:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done = append(l.done, m.Body.Name)
	return nil
}

func (l *queueLab) release() { close(l.released) }

func (l *queueLab) settle() {
	time.Sleep(700 * time.Millisecond) // In fake time, this lets the nodes do all that they can.
}

// send sends chores whose IDs are their names.
func (l *queueLab) send(to cluster.Target, names string, opts ...cluster.SendOption) {
	l.Helper()
	for name := range strings.FieldsSeq(names) {
		noError(l.T, l.operator.Send(l.Context(), to, chore{name}, append(opts, cluster.ID(name))...))
	}
}

func (l *queueLab) find(f cluster.QueuedFilter) (all []cluster.QueuedMessage) {
	l.Helper()
	for m, err := range l.queued.Find(l.Context(), f) {
		noError(l.T, err)
		all = append(all, m)
	}
	return all
}

func (l *queueLab) ref(id string) string {
	l.Helper()
	found := l.find(cluster.QueuedFilter{ID: id})
	if len(found) != 1 {
		l.Fatalf("found %+v for the ID %s", found, id)
	}
	return found[0].Ref
}

// expectQueued checks the listing, its pages and the count, in any order.
func (l *queueLab) expectQueued(f cluster.QueuedFilter, names string) {
	l.Helper()
	want := slices.Sorted(strings.FieldsSeq(names))
	if n, err := l.queued.Count(l.Context(), f); err != nil || n != len(want) {
		l.Errorf("%+v: counted %d, %v, want %d", f, n, err, len(want))
	}
	var got []string
	for f.Limit = 2 + len(want)/4; ; {
		page := l.find(f)
		if len(page) == 0 {
			break
		}
		for _, m := range page {
			got, f.Cursor = append(got, m.ID), m.Ref
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		l.Errorf("%+v: found %q, want %q", f, got, want)
	}
}

func (l *queueLab) expectDone(names string) {
	l.Helper()
	l.settle()
	l.mu.Lock()
	defer l.mu.Unlock()
	if got, want := slices.Sorted(slices.Values(l.done)), slices.Sorted(strings.FieldsSeq(names)); !slices.Equal(got, want) {
		natstest.Violationf(l.T, "handled %q, want %q", got, want)
	}
}

func (l *queueLab) expectDropped(f cluster.QueuedFilter, want int) {
	l.Helper()
	if n, err := l.queued.DropAll(l.Context(), f); err != nil || n != want {
		l.Errorf("%+v: dropped %d, %v, want %d", f, n, err, want)
	}
}

func numbered(prefix string, n int) (names string) {
	for i := range n {
		names += fmt.Sprintf("%s%d ", prefix, i)
	}
	return names
}

func TestQueuedListsOnlyWaitingMessages(t *testing.T) {
	natstest.Heavy(t)
	withQueueLab(t, func(l *queueLab) {
		l.startWorker("w", cluster.Concurrency(2))
		l.send(cluster.Any(), "slow1 done1 fail1 slow2 work1 work2")
		l.send(cluster.Key("a"), "done2 fail2 behind1")
		l.send(cluster.Key("b"), "slow3 behind2", cluster.Header("Customer", "17"))
		l.send(cluster.To("w"), "done3 slow4 slow5 mail1")
		l.send(cluster.Key("a"), "later1", cluster.After(time.Hour))
		l.send(cluster.Any(), "later2", cluster.After(time.Hour), cluster.Header("Customer", "17"))
		noError(l.T, l.operator.Schedule(l.Context(), "daily", "@daily", chore{}))
		for range 2 {
			l.settle()
			l.expectQueued(cluster.QueuedFilter{}, "fail1 work1 work2 fail2 behind1 behind2 mail1 later1 later2")
			time.Sleep(70 * time.Second) // The messages on the node move to backups.
		}
		l.expectQueued(cluster.QueuedFilter{State: cluster.QueuedRetrying}, "fail1 fail2")
		l.expectQueued(cluster.QueuedFilter{State: cluster.QueuedDelayed}, "later1 later2")
		l.expectQueued(cluster.QueuedFilter{Key: "a"}, "fail2 behind1 later1")
		l.expectQueued(cluster.QueuedFilter{Node: "w"}, "mail1")
		l.expectQueued(cluster.QueuedFilter{Header: map[string]string{"customer": "17"}}, "behind2 later2")
		l.expectQueued(cluster.QueuedFilter{Kind: "greeting"}, "")

		for _, id := range []string{"fail1", "fail2"} {
			m, err := l.queued.Get(l.Context(), l.ref(id))
			if err != nil || m.Kind != "chore" || m.Failures != 1 || time.Until(m.Due) < 50*time.Minute || len(m.Message.Data) == 0 {
				l.Errorf("got %+v, %v", m, err)
			}
		}
		l.expectDropped(cluster.QueuedFilter{Kind: "chore"}, 9)
		l.expectQueued(cluster.QueuedFilter{}, "")
		l.release()
		time.Sleep(70 * time.Second) // A backup that was left behind would become due.
		l.expectDone("done1 done2 done3 slow1 slow2 slow3 slow4 slow5")
	})
}

func TestQueuedRunNowAndDrop(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		l.startWorker("w")
		l.send(cluster.Any(), "fail1 fail2")
		l.send(cluster.Any(), "later1 later2", cluster.After(time.Hour))
		l.send(cluster.Key("a"), "fail3 a1 a2 a3")
		l.send(cluster.Key("b"), "fail4 b1")
		l.settle()
		if err := l.queued.RunNow(ctx, l.ref("a1")); !errors.Is(err, cluster.ErrNotDelayed) {
			l.Errorf("got %v, want ErrNotDelayed", err)
		}
		for _, id := range []string{"fail2", "later2", "a2", "fail4"} {
			ref := l.ref(id)
			noError(l.T, l.queued.Drop(ctx, ref))
			if err := l.queued.Drop(ctx, ref); !errors.Is(err, cluster.ErrNotQueued) {
				l.Errorf("%s: got %v, want ErrNotQueued", id, err)
			}
		}
		l.expectDone("b1")
		for _, id := range []string{"fail1", "later1", "fail3"} {
			noError(l.T, l.queued.RunNow(ctx, l.ref(id)))
		}
		l.expectDone("b1 fail1 later1 fail3 a1 a3")
		l.expectQueued(cluster.QueuedFilter{}, "")
	})
}

func TestQueuedWithoutWorkers(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		w := l.startWorker("w")
		l.send(cluster.Any(), "slow1 done1 slow2 done2 slow3")
		l.send(cluster.Key("a"), "done3 fail1 a1")
		l.settle()
		noError(l.T, w.Close())
		l.send(cluster.Any(), "work1 keep1")
		l.send(cluster.Any(), "due1", cluster.After(time.Millisecond))
		l.send(cluster.Key("a"), "a2")
		l.settle()
		l.expectQueued(cluster.QueuedFilter{}, "slow1 slow2 slow3 fail1 a1 a2 work1 keep1 due1")
		l.expectDropped(cluster.QueuedFilter{Key: "a", Limit: 2}, 2)
		for _, id := range []string{"work1", "due1", "slow2"} {
			l.expectDropped(cluster.QueuedFilter{ID: id}, 1)
		}
		l.release()
		l.startWorker("w")
		l.expectDone("done1 done2 done3 slow1 slow3 a2 keep1")
	})
}

func TestDropAllKeepsOtherMessages(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		w := l.startWorker("w")
		l.send(cluster.Any(), "slow1")
		l.settle()
		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		spam := cluster.Header("Campaign", "spam")
		for i, to := range []cluster.Target{cluster.Any(), cluster.Key("a"), cluster.To("w")} {
			l.send(to, numbered(fmt.Sprint("first", i, "-"), 140), spam)
			l.send(to, fmt.Sprint("keep", i))
			l.send(to, numbered(fmt.Sprint("last", i, "-"), 10), spam)
		}
		l.settle()
		l.expectDropped(cluster.QueuedFilter{Header: map[string]string{"Campaign": "spam"}}, 450)
		l.settle()
		l.expectQueued(cluster.QueuedFilter{}, "keep0 keep1 keep2")

		noError(l.T, w.Close()) // The running message must have stayed in the stream.
		l.release()
		l.startWorker("w")
		noError(l.T, l.operator.ResumeKind(ctx, "chore"))
		l.expectDone("slow1 keep0 keep1 keep2")
	})
}

func TestDropAllPurgesUpToTheFirstMessageToKeep(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		noError(l.T, l.operator.PauseKind(l.Context(), "chore"))
		l.startWorker("w")
		l.send(cluster.Any(), "keep1", cluster.Header("Keep", "yes"))
		l.send(cluster.Any(), numbered("a", 200), cluster.Header("Batch", "1"))
		l.expectDropped(cluster.QueuedFilter{Header: map[string]string{"Batch": "1"}}, 200)
		l.expectQueued(cluster.QueuedFilter{}, "keep1")
		l.send(cluster.Any(), numbered("b", 200))
		l.settle()
		before := time.Now()
		l.send(cluster.Any(), "keep2")
		l.expectDropped(cluster.QueuedFilter{Kind: "chore", SentBefore: before}, 201)
		noError(l.T, l.operator.ResumeKind(l.Context(), "chore"))
		l.expectDone("keep2")
	})
}

func TestDropAllStartsNoMessageOfABlockedKey(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		l.startWorker("w")
		l.send(cluster.Key("k"), "fail")
		l.settle()
		noError(l.T, l.operator.SendBatch(l.Context(), cluster.Key("k"), slices.Repeat([]cluster.Message{chore{"next"}}, 500)))
		l.settle()
		ctx, interrupt := context.WithCancel(l.Context())
		defer interrupt()
		var cursor string
		first, err := l.queued.DropAll(ctx, cluster.QueuedFilter{Key: "k", Progress: func(p cluster.QueuedProgress) {
			if cursor = p.Cursor; p.Matched > 0 {
				interrupt()
			}
		}})
		if l.settle(); first == 0 || !errors.Is(err, context.Canceled) {
			l.Fatalf("the interrupted purge returned %d, %v", first, err)
		}
		l.expectDropped(cluster.QueuedFilter{Key: "k", Cursor: cursor, Progress: func(cluster.QueuedProgress) { l.settle() }}, 501-first)
		l.expectDone("")
	})
}

func TestDropAllIncludesMessagesThatBecomeDue(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		noError(l.T, l.startWorker("w").Pause("chore"))
		l.send(cluster.Any(), "counted", cluster.After(2*time.Second))
		l.settle()
		f := cluster.QueuedFilter{Kind: "chore", SentBefore: time.Now()}
		l.settle()
		l.send(cluster.Any(), "later", cluster.After(time.Second))
		time.Sleep(3 * time.Second) // Both become due.
		l.expectDropped(f, 1)
		l.expectQueued(cluster.QueuedFilter{Kind: "chore"}, "later")
	})
}

func TestSnoozedKeyedMessageIsDelayed(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		l.startWorker("w")
		l.send(cluster.Key("a"), "snooze next")
		l.send(cluster.Key("b"), "fail")
		l.settle()
		l.expectQueued(cluster.QueuedFilter{State: cluster.QueuedDelayed}, "snooze")
		l.expectQueued(cluster.QueuedFilter{State: cluster.QueuedRetrying}, "fail")
	})
}

func TestDropAllWhileHandlersRun(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		l.startWorker("w", cluster.Concurrency(2))
		for _, to := range []cluster.Target{cluster.Any(), cluster.Key("a")} {
			noError(l.T, l.operator.SendBatch(ctx, to, slices.Repeat([]cluster.Message{chore{"spam"}}, 700), cluster.Header("Spam", "1")))
		}
		l.send(cluster.Any(), "keep1")
		l.send(cluster.Key("a"), "keep2")
		noError(l.T, l.operator.ResumeKind(ctx, "chore"))
		dropped, err := l.queued.DropAll(ctx, cluster.QueuedFilter{Header: map[string]string{"Spam": "1"}})
		noError(l.T, err)
		l.settle()
		l.expectQueued(cluster.QueuedFilter{}, "")
		l.mu.Lock()
		all := len(l.done)
		l.done = slices.DeleteFunc(l.done, func(name string) bool { return name == "spam" })
		l.mu.Unlock()
		if l.expectDone("keep1 keep2"); all-2+dropped < 1400 || all-2 > 1400 {
			natstest.Violationf(l.T, "handled %d and dropped %d of 1400 messages", all-2, dropped)
		}
	})
}

func TestQueuedInLanes(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		oneAtATime := cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 1} })
		w := l.startWorker("w", oneAtATime)
		l.send(cluster.Lane("a"), "done1 fail1 slow1 a1 a2 a3")
		l.send(cluster.Lane("b"), "slow2 "+numbered("b", 150))
		l.settle()
		l.expectQueued(cluster.QueuedFilter{Lane: "a"}, "fail1 a1 a2 a3")
		noError(l.T, l.queued.Drop(ctx, l.ref("a2")))
		l.expectDropped(cluster.QueuedFilter{Lane: "b"}, 150)
		l.send(cluster.Lane("b"), "new")
		l.expectQueued(cluster.QueuedFilter{Kind: "chore"}, "fail1 a1 a3 new")

		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		l.release()
		l.expectDone("done1 slow1 slow2")
		l.expectQueued(cluster.QueuedFilter{}, "fail1 a1 a3 new")
		noError(l.T, l.queued.Drop(ctx, l.ref("a1")))
		noError(l.T, w.Leave(ctx))
		l.settle()
		l.expectQueued(cluster.QueuedFilter{}, "fail1 a3 new")
		l.startWorker("w", oneAtATime)
		noError(l.T, l.operator.ResumeKind(ctx, "chore"))
		noError(l.T, l.queued.RunNow(ctx, l.ref("fail1")))
		l.expectDone("done1 slow1 slow2 fail1 a3 new")
	})
}

func TestCountBeforeAPurgeFollowsMessagesIntoLanes(t *testing.T) {
	for _, resume := range []bool{false, true} {
		withQueueLab(t, func(l *queueLab) {
			w := l.startWorker("w", cluster.RateLimit(1, time.Hour))
			l.send(cluster.Any(), "first") // It uses up the rate.
			l.expectDone("first")
			noError(l.T, w.Pause("chore"))
			l.settle()
			l.send(cluster.Any(), numbered("a", 300))
			l.settle()

			ctx, cancel := context.WithCancel(l.Context())
			defer cancel()
			f := cluster.QueuedFilter{Kind: "chore", SentBefore: time.Now()}
			counting, moved := f, false
			counting.Progress = func(p cluster.QueuedProgress) {
				if moved || p.Matched == 0 {
					return
				}
				noError(l.T, w.Resume("chore"))
				time.Sleep(5 * time.Second) // The rest of the work queue moves to the lanes.
				if moved, counting.Cursor = true, p.Cursor; resume {
					cancel()
				}
			}
			count, err := l.queued.Count(ctx, counting)
			if resume && errors.Is(err, context.Canceled) {
				var rest int
				rest, err = l.queued.Count(l.Context(), counting)
				count += rest
			}
			if err != nil || count < 300 {
				l.Errorf("resume=%v: counted %d, %v, want at least 300", resume, count, err)
			}
			l.expectDropped(f, 300)
		})
	}
}

func TestDroppingTheMessageOfAJobCancelsIt(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		startNode(l.T, l.server.Dial(l.T), cluster.Config{}, func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[chore]) (int, error) { return 0, nil })
		})
		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		for id, to := range map[string]cluster.Target{"a": cluster.Any(), "b": cluster.Key("k"), "keep": cluster.Any()} {
			noError(l.T, jobs.Start(ctx, l.operator, id, to, chore{}))
		}
		l.settle()
		noError(l.T, l.queued.Drop(ctx, l.ref("a")))
		l.expectDropped(cluster.QueuedFilter{Key: "k"}, 1)
		for id, want := range map[string]jobs.State{"a": jobs.Canceled, "b": jobs.Canceled, "keep": jobs.Waiting} {
			if job, err := jobs.Get(ctx, l.operator, id); err != nil || job.State != want {
				l.Errorf("job %s is %s, %v, want %s", id, job.State, err, want)
			}
		}
	})
}

func TestQueuedSearchReportsProgressAndResumes(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		l.startWorker("w")
		l.send(cluster.Any(), numbered("a", 200), cluster.After(time.Hour))
		ctx, cancel := context.WithCancel(l.Context())
		var last cluster.QueuedProgress
		n, err := l.queued.Count(ctx, cluster.QueuedFilter{Progress: func(p cluster.QueuedProgress) {
			if last = p; p.Scanned > 0 {
				cancel()
			}
		}})
		if !errors.Is(err, context.Canceled) || n != last.Matched || n == 0 || n == 200 {
			l.Fatalf("got %d, %v after %+v", n, err, last)
		}
		if rest := l.find(cluster.QueuedFilter{Cursor: last.Cursor}); n+len(rest) != 200 {
			l.Errorf("found %d and %d messages, want 200", n, len(rest))
		}
	})
}

func TestQueuedRefusesBadInput(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		l.startWorker("w")
		l.send(cluster.Any(), "later", cluster.After(time.Hour))
		for _, f := range []cluster.QueuedFilter{
			{},
			{State: cluster.QueuedDelayed},
			{Header: map[string]string{}},
			{Kind: ">"},
			{Node: "*"},
			{All: true, State: "done"},
			{All: true, Limit: -1},
			{All: true, Cursor: "work.>.1"},
		} {
			if n, err := l.queued.DropAll(ctx, f); n != 0 || cluster.HTTPStatus(err) != http.StatusBadRequest {
				l.Errorf("%+v: got %d, %v", f, n, err)
			}
		}
		for _, ref := range []string{"", ".", "7", "key.8.1", "key.01.1", "dead.chore.1", "delayed.-1", "work.\xff.1"} {
			if err := l.queued.Drop(ctx, ref); cluster.HTTPStatus(err) != http.StatusBadRequest {
				l.Errorf("%q: got %v", ref, err)
			}
		}
		for _, ref := range []string{"delayed.0", "work.other.1", "node.x.1", "key.0.1", "lane.chore.1", "due.9223372036854775807"} {
			if err := l.queued.Drop(ctx, ref); !errors.Is(err, cluster.ErrNotQueued) {
				l.Errorf("%q: got %v, want ErrNotQueued", ref, err)
			}
		}
		l.expectDropped(cluster.QueuedFilter{All: true}, 1)
	})
}
