//go:build long || hosts

package disks

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

type bill struct {
	Number int
	Scan   string
}

func (bill) Kind() string { return "bill" }

// startLoad runs a node and a stream that evicts its blocks until the test ends, and counts their writes. audit waits
// until the node has handled the messages that were accepted so far.
func startLoad(t *testing.T, all []*machine) (_ *atomic.Int64, audit func()) {
	t.Helper()
	nc := must(cluster.Dial(t.Context(), joinAddrs(all)))
	node := must(cluster.New(nc, cluster.Config{Cluster: "shop", Node: "shop-1", Log: slog.New(slog.DiscardHandler)}))
	var accepted, handled sync.Map
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[bill]) error {
		handled.Store(m.Body.Number, true)
		return nil
	})
	must(0, node.Join(t.Context()))
	counters := must(state.Open[int](t.Context(), node, "counters"))
	js, scan := must(jetstream.New(nc)), strings.Repeat("x", 1000)
	must(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ring", Replicas: len(all), MaxBytes: 100_000, MaxAge: 10 * time.Second}))
	var writes atomic.Int64
	var bills int
	var lastSeq uint64
	var writers sync.WaitGroup
	for _, write := range []func(context.Context) error{
		openBook(t, node, 200).revise,
		openBook(t, node, 0).expireDraft,
		func(ctx context.Context) error {
			bills++
			err := node.Send(ctx, cluster.Any(), bill{bills, scan})
			if err == nil {
				accepted.Store(bills, true)
			}
			return err
		},
		func(ctx context.Context) error {
			_, err := counters.Update(ctx, fmt.Sprint(writes.Load()%100), func(n *int) error { *n++; return nil })
			return err
		},
		func(ctx context.Context) error {
			ack, err := js.Publish(ctx, "ring", []byte(scan))
			if err != nil {
				return err
			}
			if ack.Sequence <= lastSeq {
				natstest.Violationf(t, "sequence %d follows %d", ack.Sequence, lastSeq)
			}
			lastSeq = ack.Sequence
			return nil
		},
	} {
		writers.Go(func() {
			for t.Context().Err() == nil {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if write(ctx) == nil {
					writes.Add(1)
				}
				cancel()
				time.Sleep(10 * time.Millisecond) // This bounds the size of the stores.
			}
		})
	}
	t.Cleanup(func() {
		writers.Wait()
		_ = node.Close()
		nc.Close()
	})
	return &writes, func() {
		for number := range maps.Collect(accepted.Range) {
			retry(t, "the accepted messages are handled", func(context.Context) error {
				if _, ok := handled.Load(number); !ok {
					return fmt.Errorf("bill %d is lost", number)
				}
				return nil
			})
		}
	}
}

// crashUnderLoad kills one server in each round, and all of them in every fourth.
func crashUnderLoad(t *testing.T, all []*machine, afterKill func(*machine)) {
	t.Helper()
	random := newRand(t, 0)
	start(all...)
	l := openLedger(t, all)
	writes, auditLoad := startLoad(t, all)
	for round := range *rounds {
		victims := []*machine{all[random.IntN(len(all))]}
		if round%5 == 0 { // A clean stop takes snapshots, and only the messages before them are compared.
			victims[0].stop(os.Interrupt)
			start(victims...)
			reportAlarms(all)
		}
		if round%4 == 3 {
			victims = all
		}
		target := writes.Load() + 50 + random.Int64N(100)
		retry(t, "the load continues", func(context.Context) error {
			if missing := target - writes.Load(); missing > 0 {
				return fmt.Errorf("%d writes are missing", missing)
			}
			return nil
		})
		for range 5 {
			l.write(random.IntN(accounts))
		}
		t.Logf("round %d: %d servers, after %d writes", round+1, len(victims), writes.Load())
		for _, m := range victims {
			m.process.Signal(os.Kill)
		}
		for _, m := range victims {
			m.stop(os.Kill)
			afterKill(m)
		}
		start(victims...)
		reportAlarms(victims)
		if len(all) > 1 {
			l.elect(victims[0])
		}
		l.audit()
		if divergent := capacity.NewMonitor(l.js.Conn(), "shop").Read(t.Context()).Divergent; len(divergent) > 0 {
			t.Errorf("replicas differ: %v", divergent)
		}
	}
	auditLoad()
}

func reportAlarms(machines []*machine) {
	for _, m := range machines {
		if alarm := m.findAlarm(); alarm != "" {
			m.t.Errorf("false alarm: %s", alarm)
		}
	}
}
