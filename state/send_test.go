package state_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

type receipt struct{ Text string }

func (receipt) Kind() string { return "receipt" }

type ticket struct{ Order string }

func (ticket) Kind() string { return "ticket" }

// shop is a node with a store.
type shop struct {
	*state.Store[int]
	t    *testing.T
	node *cluster.Node
}

func handleShop(n *cluster.Node) {
	cluster.Handle(n, func(context.Context, *cluster.Msg[receipt]) error { return nil })
	jobs.Handle(n, func(context.Context, *cluster.Msg[ticket]) (bool, error) { return true, nil })
}

// runWithWorker runs a test in fake time, with a node that handles the messages but has not opened the store.
func runWithWorker(t *testing.T, test func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node)) {
	t.Helper()
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		test(t, c, c.Node("worker", handleShop))
	})
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func openShop(t *testing.T, n *cluster.Node) shop {
	return shop{must(state.Open[int](t.Context(), n, "shop")), t, n}
}

func (s shop) send(to cluster.Target, text string) state.Option {
	return state.Send(must(s.node.Pack(s.t.Context(), to, receipt{text}))...)
}

func (s shop) add(key string, opts ...state.Option) error {
	_, err := s.Update(s.t.Context(), key, func(n *int) error { *n++; return nil }, opts...)
	return err
}

func (s shop) mustAdd(key string, opts ...state.Option) {
	s.t.Helper()
	if err := s.add(key, opts...); err != nil {
		s.t.Fatal(err)
	}
}

func (s shop) bucket() wire.Bucket { return wire.Cluster(s.node.Cluster()).StateBucket("shop") }

func (s shop) openStream(name string) jetstream.Stream {
	return must(must(jetstream.New(s.node.Conn())).Stream(s.t.Context(), name))
}

func (s shop) editStream(name string, edit func(*jetstream.StreamConfig)) {
	config := s.openStream(name).CachedInfo().Config
	edit(&config)
	must(must(jetstream.New(s.node.Conn())).UpdateStream(s.t.Context(), config))
}

// refuseKeyed makes the stream of keyed messages full until accept is called.
func (s shop) refuseKeyed() (accept func()) {
	keys := wire.Cluster(s.node.Cluster()).Stream(wire.Keys)
	limit := s.openStream(keys).CachedInfo().Config.MaxBytes
	s.editStream(keys, func(c *jetstream.StreamConfig) { c.MaxBytes = 1 })
	return func() { s.editStream(keys, func(c *jetstream.StreamConfig) { c.MaxBytes = limit }) }
}

func (s shop) countRows() int {
	filter := jetstream.WithSubjectFilter(s.bucket().KeySubject(wire.OutboxRowPrefix + ">"))
	return len(must(s.openStream(s.bucket().Stream()).Info(s.t.Context(), filter)).State.Subjects)
}

func listReceipts(c *clustertest.Cluster) (texts []string) {
	for _, run := range clustertest.Handled[receipt](c) {
		texts = append(texts, run.Body.Text)
	}
	return texts
}

func TestSendDependsOnAStoredChange(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s, ctx, anyone := openShop(t, worker), t.Context(), cluster.Any()
		by := state.By(&cluster.Msg[receipt]{Key: "k", Seq: 1})
		errDeclined := errors.New("declined")
		keys := []string{"a", "b"}

		s.mustAdd("a", s.send(anyone, "update"), s.send(anyone, "second option"))
		s.mustAdd("ttl", s.send(anyone, "with a TTL"), state.TTL(time.Second))
		s.mustAdd("by", s.send(anyone, "by"), by)
		s.mustAdd("by", s.send(anyone, "by, again"), by)
		s.mustAdd("a", state.Send())
		must(s.UpdateMany(ctx, keys, func(map[string]int) error { return nil }, s.send(anyone, "no change")))
		must(s.UpdateMany(ctx, keys, func(m map[string]int) error { m["b"] = 1; return nil }, s.send(anyone, "many")))
		must(s.UpdateMany(ctx, keys[:1], func(m map[string]int) error { m["a"]++; return nil }, s.send(anyone, "one")))
		must(0, s.Delete(ctx, "b", s.send(anyone, "delete")))
		must(0, s.Delete(ctx, "b", s.send(anyone, "delete, again")))
		if _, err := s.Update(ctx, "a", func(*int) error { return errDeclined }, s.send(anyone, "declined")); !errors.Is(err, errDeclined) {
			t.Errorf("Update() = %v, want the error of the change", err)
		}

		clustertest.RequireSent(c, receipt{"update"}, receipt{"second option"}, receipt{"with a TTL"}, receipt{"by"},
			receipt{"many"}, receipt{"one"}, receipt{"delete"})
		time.Sleep(time.Minute) // The value with the TTL expires.
		if got := fmt.Sprint(must(s.All(ctx))); got != "map[a:3 by:1]" || s.countRows() > 0 {
			t.Errorf("the store has %s and %d rows, want map[a:3 by:1] and none", got, s.countRows())
		}
	})
}

func TestSendStartsAJobWithoutPolling(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		openShop(t, worker)
		s := openShop(t, c.Node("seller", nil))
		for i := range 3 {
			order := fmt.Sprint("order-", i)
			s.mustAdd(order, state.Send(must(jobs.Pack(t.Context(), s.node, order, cluster.Any(), ticket{order}))))

			time.Sleep(100 * time.Millisecond) // This is much shorter than the interval of the polls.
			if got := clustertest.Handled[ticket](c); len(got) != i+1 {
				t.Fatalf("the runs are %v, want %d", got, i+1)
			}
			time.Sleep(7300 * time.Millisecond) // The relay becomes idle.
		}
	})
}

func TestSendKeepsTheOrderOfCommitsAcrossNodesAndFailovers(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		var shops []shop
		for _, id := range []string{"a", "b", "c"} {
			shops = append(shops, openShop(t, c.Node(id, nil)))
		}

		var want []string
		for len(shops) > 0 {
			for i := range 30 {
				s := shops[i%len(shops)]
				want = append(want, fmt.Sprint(len(want)))
				s.mustAdd("k", s.send(cluster.Key("k"), want[len(want)-1]))
			}

			relay := must(worker.Holder(t.Context(), wire.OutboxLock("shop"))).Node
			i := max(slices.IndexFunc(shops, func(s shop) bool { return s.node.ID() == relay }), 0)
			c.Kill(shops[i].node.ID())
			shops = slices.Delete(shops, i, i+1)
		}

		openShop(t, worker)
		c.Settle()
		if got := listReceipts(c); !slices.Equal(got, want) {
			t.Errorf("the handler got %v, want %v", got, want)
		}
	})
}

// The node that finishes the work has opened the store before its first use of Send.
func TestSendSurvivesACrashAtEveryWrite(t *testing.T) {
	for write, isKilled := 1, true; isKilled; write++ {
		runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
			survivor := openShop(t, worker)
			s := openShop(t, c.Node("seller", nil))
			job := must(jobs.Pack(t.Context(), s.node, "o", cluster.Any(), ticket{"o"}))
			message := s.send(cluster.Key("k"), "paid")

			killed := c.KillAtWrite("seller", write)
			_ = s.add("o", state.Send(job), message)
			c.Settle()
			isKilled = killed()

			stored := must(survivor.All(t.Context()))["o"]
			if tickets, receipts := len(clustertest.Handled[ticket](c)), len(listReceipts(c)); tickets != stored || receipts != stored {
				t.Errorf("write %d: %d jobs and %d messages have run, want %d of each", write, tickets, receipts, stored)
			}
		})
	}
}

func TestSendSurvivesALostReply(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, _ *cluster.Node) {
		s := openShop(t, c.Node("seller", nil))
		for write := range 6 {
			message := s.send(cluster.Any(), "paid")
			c.LoseReply("seller", write+1)
			_ = s.add("o", message)
			c.Settle()

			if got, want := len(listReceipts(c)), must(s.All(t.Context()))["o"]; got != want {
				t.Fatalf("write %d: %d messages have run, want %d", write+1, got, want)
			}
		}
	})
}

func TestShortLivedSenderRelaysBeforeItLeaves(t *testing.T) {
	for name, enter := range map[string]func(*cluster.Node, context.Context) error{
		"member": (*cluster.Node).Join, "observer": (*cluster.Node).Observe,
	} {
		t.Run(name, func(t *testing.T) {
			runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
				s := openShop(t, must(cluster.New(worker.Conn(), cluster.Config{Cluster: worker.Cluster()})))
				must(0, enter(s.node, t.Context()))
				s.mustAdd("k", s.send(cluster.Any(), "paid"))
				must(0, s.node.Leave(t.Context()))

				if rows := s.countRows(); rows > 0 {
					t.Errorf("%d rows are left, want none", rows)
				}
				c.Settle()
				if got := listReceipts(c); len(got) != 1 {
					t.Errorf("the handler got %v, want one message", got)
				}
			})
		})
	}
}

func TestFullDestinationBlocksOnlyItsOwnMessages(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		accept := s.refuseKeyed()

		want := []string{"unrelated"}
		for range 3 { // The backlog is longer than a page.
			var opts []state.Option
			for range 200 {
				want = append(want, fmt.Sprint(len(want)))
				opts = append(opts, s.send(cluster.Key("k"), want[len(want)-1]))
			}
			s.mustAdd("k", opts...)
		}
		time.Sleep(70 * time.Second) // The finding takes a minute.
		s.mustAdd("other", s.send(cluster.Any(), "unrelated"))
		time.Sleep(100 * time.Millisecond) // This is much shorter than the interval of the polls.

		if got := listReceipts(c); !slices.Equal(got, want[:1]) {
			t.Errorf("the handler got %v, want %v", got, want[:1])
		}
		o := must(core.Of(worker).Router.Overview(t.Context())).Symptoms.Outboxes["state.shop"]
		if !o.IsStore || o.Oldest < time.Minute || o.Stalled < time.Minute || !strings.Contains(o.LastError, "full") {
			t.Errorf("the outbox is %+v, want one that has been stalled for a minute by a full stream", o)
		}

		accept()
		c.Settle()
		if got := listReceipts(c); !slices.Equal(got, want) {
			t.Errorf("the handler got %v, want %v", got, want)
		}
	})
}

func TestUnsentMessagesAreNoValues(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		ctx, cancel := context.WithCancel(t.Context())
		var watchers sync.WaitGroup
		defer watchers.Wait()
		defer cancel()
		check := func(change state.Change[int], err error) {
			if change.Key != "k" || err != nil {
				t.Errorf("a watcher got %+v and %v, want only the key k", change, err)
			}
		}
		watchers.Go(func() {
			for change, err := range s.Watch(ctx) {
				check(change, err)
			}
		})
		watchers.Go(func() {
			for batch, err := range s.WatchPrefix(ctx, "") {
				for _, change := range batch {
					check(change, err)
				}
			}
		})

		accept := s.refuseKeyed()
		s.mustAdd("k", s.send(cluster.Key("k"), "paid"))
		time.Sleep(5 * time.Second) // The watchers poll.
		if all, found := must(s.All(ctx)), must(s.WithPrefix(ctx, "=send.")); len(all) != 1 || len(found) != 0 || s.countRows() != 1 {
			t.Errorf("All() = %v and WithPrefix() = %v beside %d rows, want only k beside one row", all, found, s.countRows())
		}

		accept()
		c.Settle()
		time.Sleep(5 * time.Second) // The watchers poll again.
	})
}

func TestUnsentMessagesHideNoPurgeFromAWatcher(t *testing.T) {
	runWithWorker(t, func(t *testing.T, _ *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		defer s.refuseKeyed()()
		s.mustAdd("kept", s.send(cluster.Key("k"), "first"), s.send(cluster.Key("k"), "second"))
		s.mustAdd("purged")

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		time.AfterFunc(5*time.Second, func() {
			bucket := wire.Cluster(worker.Cluster()).StateBucket("shop")
			stream := must(must(jetstream.New(worker.Conn())).Stream(ctx, bucket.Stream()))
			must(0, stream.Purge(ctx, jetstream.WithPurgeSubject(bucket.KeySubject("purged"))))
		})

		var deleted []string
		for change, err := range s.Watch(ctx) {
			if err == nil && change.Deleted {
				deleted = append(deleted, change.Key)
			}
		}
		if want := []string{"purged"}; !slices.Equal(deleted, want) || s.countRows() != 2 {
			t.Errorf("the watcher reports %q as deleted beside %d rows, want %q beside 2", deleted, s.countRows(), want)
		}
	})
}

func TestCompactionKeepsUnsentMessages(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		accept := s.refuseKeyed()
		s.mustAdd("k", s.send(cluster.Key("k"), "paid"))

		name := strings.TrimPrefix(s.bucket().Stream(), "KV_")
		kv := must(must(jetstream.New(worker.Conn())).KeyValue(t.Context(), name))
		must(0, kv.PurgeDeletes(t.Context(), jetstream.DeleteMarkersOlderThan(-1)))

		accept()
		clustertest.RequireSent(c, receipt{"paid"})
	})
}

func TestSendRefusesBeforeItWrites(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		large := s.send(cluster.Any(), strings.Repeat("x", int(worker.Conn().MaxPayload()/2)))
		small := s.send(cluster.Any(), "small")

		if err := s.add("k", large, large); !errors.Is(err, cluster.ErrTooLarge) {
			t.Errorf("too many bytes: got %v, want ErrTooLarge", err)
		}
		if err := s.add("k", slices.Repeat([]state.Option{small}, 401)...); !errors.Is(err, cluster.ErrTooLarge) {
			t.Errorf("too many messages: got %v, want ErrTooLarge", err)
		}
		if err := s.add("k", state.Send(cluster.Packed{})); err == nil || !strings.Contains(err.Error(), "Pack") {
			t.Errorf("an empty message: got %v, want an error that names Pack", err)
		}

		for name, edit := range map[string]func(*jetstream.StreamConfig){
			"MaxAge":     func(c *jetstream.StreamConfig) { c.MaxAge, c.Discard = time.Hour, jetstream.DiscardNew },
			"DiscardOld": func(c *jetstream.StreamConfig) { c.MaxAge, c.Discard, c.MaxMsgs = 0, jetstream.DiscardOld, 100 },
		} {
			s.editStream(s.bucket().Stream(), edit)
			if err := s.add("k", small); !errors.Is(err, cluster.ErrDiffers) {
				t.Errorf("%s: got %v, want ErrDiffers", name, err)
			}
		}

		if n := s.openStream(s.bucket().Stream()).CachedInfo().State.Msgs; n > 0 {
			t.Errorf("the store has %d messages, want none", n)
		}
		clustertest.RequireNotSent[receipt](c)
	})
}

// A crash of NATS can undo a deletion. The test imitates that with a row that precedes the floor.
func TestRevivedRowIsNotSentAgain(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, c.Node("seller", nil))
		s.mustAdd("k", s.send(cluster.Any(), "first"))
		time.Sleep(5 * time.Second) // The floor rises.
		floorKey := s.bucket().KeySubject(wire.OutboxFloorKey)
		floor := must(s.openStream(s.bucket().Stream()).GetLastMsgForSubject(t.Context(), floorKey))
		value := must(s.openStream(s.bucket().Stream()).GetLastMsgForSubject(t.Context(), s.bucket().KeySubject("k")))
		if want := fmt.Sprint(value.Sequence + 1); string(floor.Data) != want {
			t.Errorf("the floor is %s, want %s, which follows the row and the value", floor.Data, want)
		}
		must(0, s.node.Leave(t.Context()))

		js := must(jetstream.New(worker.Conn()))
		store := func(subject, data string) uint64 {
			m := &nats.Msg{Subject: subject, Data: []byte(data), Header: nats.Header{"KV-Operation": {"DEL"}}}
			return must(js.PublishMsg(t.Context(), m)).Sequence
		}
		storeRow := func(text string) uint64 {
			p := must(worker.Pack(t.Context(), cluster.Any(), receipt{text}))[0]
			return store(s.bucket().KeySubject(wire.OutboxRowPrefix+text), p.Subject+"\n"+string(p.Data))
		}
		storeRow("revived")
		store(floorKey, fmt.Sprint(storeRow("unsent")))

		openShop(t, worker)
		clustertest.RequireSent(c, receipt{"first"}, receipt{"unsent"})
	})
}

func TestStoreWithoutSendIsSilent(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		s.mustAdd("k")
		c.Settle()

		requests := must(worker.Conn().SubscribeSync("$JS.API.>"))
		time.Sleep(time.Minute) // A poll would be due.
		for m, err := requests.NextMsg(0); err == nil; m, err = requests.NextMsg(0) {
			if strings.Contains(string(m.Data), wire.OutboxPrefix) {
				t.Fatalf("the node has sent %s to %s, want no request for the outbox", m.Data, m.Subject)
			}
		}
		if holder := must(worker.Holder(t.Context(), wire.OutboxLock("shop"))); holder.Node != "" {
			t.Errorf("%s is the relay, want none", holder.Node)
		}
	})
}
