//go:build long

package loss_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// groups has the consumer group of each node: two kinds on two nodes, the same on one node, a foreign stream, and a
// wildcard that joins late.
var groups = map[string]string{"n0": "billing", "n1": "billing", "n2": "mail", "n3": "legacy", "n4": "legacy", "late": "audit"}

const groupCount = 4

type (
	change struct {
		Key string
		N   int
	}
	placed change
	paid   change
)

func (placed) Kind() string { return "order.placed" }
func (paid) Kind() string   { return "order.paid" }

// handleEvents subscribes the node's group. It records each event that it handles, and fails one run in a hundred.
func handleEvents(n *cluster.Node, s nodeSpec) {
	group := groups[s.ID]
	record := func(c change, seq uint64) error {
		if rand.IntN(100) == 0 {
			return errors.New("the database is busy")
		}
		s.record("events", group, c.Key, c.N, seq)
		return nil
	}
	retry := cluster.RetryPolicy{Retries: cluster.Forever, Min: 20 * time.Millisecond}
	opts := []cluster.HandleOption{cluster.FromBeginning(), cluster.Retry(retry)}
	switch group {
	case "audit":
		n.SubscribeRaw(group, "order.>", func(_ context.Context, m *cluster.Msg[cluster.Raw]) error {
			var c change
			if err := json.Unmarshal(m.Body.Data, &c); err != nil {
				return err
			}
			return record(c, m.Seq)
		}, opts...)
	case "legacy":
		from := cluster.Source{Stream: "ORDERS", OrderingKey: func(m *nats.Msg) string { return m.Header.Get("Key") }}
		cluster.SubscribeStream(n, group, from, func(_ context.Context, m *cluster.Msg[change]) error {
			return record(m.Body, m.Seq)
		}, opts...)
	default:
		cluster.Subscribe(n, group, func(_ context.Context, m *cluster.Msg[placed]) error {
			return record(change(m.Body), m.Seq)
		}, opts...)
		cluster.Subscribe(n, group, func(_ context.Context, m *cluster.Msg[paid]) error {
			return record(change(m.Body), m.Seq)
		}, opts...)
	}
}

// publishEvents publishes numbered events, both to the cluster and to the foreign stream, and returns their number. Each
// is repeated until it is stored. name selects an ordering key, a delay or neither.
func publishEvents(ctx context.Context, shop *cluster.Node, name string, active func() bool) (sent int) {
	js, _ := jetstream.New(shop.Conn())
	for active() {
		sent++
		c, id := change{Key: name, N: sent}, fmt.Sprint(name, "-", sent)
		data, _ := json.Marshal(c)
		foreign := &nats.Msg{Subject: "orders." + name, Data: data, Header: nats.Header{}}
		event, opts := []cluster.Message{placed(c), paid(c)}[c.N%2], []cluster.SendOption{cluster.Unique(id)}
		if strings.HasPrefix(name, "key") {
			opts, foreign.Header["Key"] = append(opts, cluster.OrderingKey(name)), []string{name}
		} else if name == "later" {
			opts = append(opts, cluster.After(100*time.Millisecond))
		}
		for shop.Publish(ctx, event, opts...) != nil && ctx.Err() == nil {
			time.Sleep(50 * time.Millisecond) // NATS may be down.
		}
		for ctx.Err() == nil {
			// nats.go times out a lost request only if its context has no deadline.
			if _, err := js.PublishMsg(context.WithoutCancel(ctx), foreign, jetstream.WithMsgID(id)); err == nil {
				break
			}
			time.Sleep(50 * time.Millisecond) // NATS may be down.
		}
		time.Sleep(40 * time.Millisecond) // This sets the rate.
	}
	return sent
}

func createForeignStream(w *world) {
	orders := jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, Duplicates: time.Hour}
	n := w.newClient("admin", 0, (*cluster.Node).Observe)
	w.must(n.Provision(w.t.Context(), orders))
	w.must(n.Close())
}

// startEvents publishes events. Every group must handle all of them, in order for each key.
func startEvents(ctx context.Context, w *world, active func() bool) (verify func()) {
	shop := w.newClient("publisher", 0, (*cluster.Node).Observe)
	var sent atomic.Int64
	for name := range strings.FieldsSeq("key0 key1 key2 key3 key4 key5 key6 key7 free0 free1 later") {
		w.clients.Go(func() { sent.Add(int64(publishEvents(ctx, shop, name, active))) })
	}
	w.halfway = append(w.halfway, func() { w.addNode("late").start() })
	return func() {
		want := groupCount * int(sent.Load())
		var v verdict
		w.settle(func() bool {
			v = judgeEvents(w)
			return v.Handled >= want
		})
		w.logf("events: %d for %d groups, %+v", sent.Load(), groupCount, v)
		if v.Handled != want || v.Overtook > 0 || v.StoredTwice > 0 {
			natstest.Violationf(w.t, "events were lost, handled out of order or stored twice: %+v, want %d handled", v, want)
		}
	}
}

type verdict struct {
	Handled     int // distinct events, summed over the groups
	Repeated    int
	Overtook    int // events of a key that ran before their predecessor
	StoredTwice int // events of a key that were seen with two sequences
}

func judgeEvents(w *world) (v verdict) {
	type event struct {
		group, publisher string
		n                int
	}
	seqs := map[event]uint64{}
	for _, line := range w.readJournal("events") {
		var e event
		var seq uint64
		_, err := fmt.Sscan(line, &e.group, &e.publisher, &e.n, &seq)
		w.must(err)
		keyed := strings.HasPrefix(e.publisher, "key")
		if first, repeated := seqs[e]; repeated {
			if v.Repeated++; keyed && first != seq {
				v.StoredTwice++
			}
			continue
		}
		if _, inOrder := seqs[event{e.group, e.publisher, e.n - 1}]; keyed && e.n > 1 && !inOrder {
			v.Overtook++
		}
		seqs[e] = seq
		v.Handled++
	}
	return v
}
