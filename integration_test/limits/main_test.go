//go:build long

// Package limits_test runs clusters on NATS servers that have limits, and whose streams, account or storage are full.
//
//	go test -tags long ./integration_test/limits        # on one server
//	go test -tags long ./integration_test/limits -long  # also on three, and with a foreign stream that fills the account
package limits_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "4") // The scenarios wait most of the time.
	natstest.Main(m)
}

type (
	// filler is a kind that is paused, so its messages stay in their stream.
	filler struct{ Text string }
	task   struct{ Name, Text string }
	paid   struct{ Name string }
)

func (filler) Kind() string { return "filler" }
func (task) Kind() string   { return "task" }
func (paid) Kind() string   { return "order.paid" }

// lab is one NATS server or three, and counts what the handlers of its nodes have run.
type lab struct {
	*testing.T
	url     string
	options []nats.Option // for the connections of nodes

	mu   sync.Mutex
	runs map[string]int
}

// onOneAndThree runs a scenario on one server and, with -long, on three.
func onOneAndThree(t *testing.T, config string, scenario func(*lab)) {
	t.Parallel()
	t.Run("one server", func(t *testing.T) {
		scenario(&lab{T: t, url: natstest.Start(t, natstest.ConfigText(config)).URL(), runs: map[string]int{}})
	})
	t.Run("three servers", func(t *testing.T) {
		natstest.Slow(t)
		scenario(&lab{T: t, url: natstest.StartCluster(t, 3, natstest.ConfigText(config)).URL(), runs: map[string]int{}})
	})
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// ctx returns the context of one operation.
func (l *lab) ctx() context.Context {
	ctx, cancel := context.WithTimeout(l.Context(), 30*time.Second)
	l.Cleanup(cancel)
	return ctx
}

func (l *lab) jetStream() jetstream.JetStream {
	js, err := jetstream.New(natstest.Dial(l, l.url))
	l.must(err)
	return js
}

// join starts a node whose streams hold 1 MiB each.
func (l *lab) join(id string, register func(*cluster.Node)) *cluster.Node {
	l.Helper()
	n, err := cluster.New(natstest.Dial(l, l.url, l.options...), cluster.Config{Cluster: "shop", Node: id, MaxBytes: 1 << 20})
	l.must(err)
	l.Cleanup(func() { _ = n.Close() })
	cluster.Handle(n, func(context.Context, *cluster.Msg[filler]) error { return nil })
	register(n)
	l.must(n.Join(l.ctx()))
	return n
}

// count records a run, and returns how many the name has had.
func (l *lab) count(name string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runs[name]++
	return l.runs[name]
}

func (l *lab) counts() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.runs)
}

// awaitRuns waits until a name has had n runs.
func (l *lab) awaitRuns(name string, n int) {
	l.Helper()
	for end := time.Now().Add(40 * time.Second); l.counts()[name] < n; {
		if time.Now().After(end) {
			l.Fatalf("%s has run %d times, want %d", name, l.counts()[name], n)
		}
		time.Sleep(10 * time.Millisecond) // Handlers only count.
	}
}

// wantNoRepeats fails if a name has had more than one run.
func (l *lab) wantNoRepeats() {
	l.Helper()
	all := l.counts()
	if maps.DeleteFunc(all, func(_ string, n int) bool { return n == 1 }); len(all) > 0 {
		natstest.Violationf(l, "%d messages have run more than once", len(all))
	}
}

// fill calls write with ever shorter texts until not even the shortest is accepted. It returns the bytes of all texts
// that were.
func (l *lab) fill(write func(i int, text string) error) (accepted int) {
	l.Helper()
	for i, size := 0, 20_000; size > 0; i++ {
		if err := write(i, strings.Repeat("x", size)); errors.Is(err, cluster.ErrFull) {
			size /= 4
		} else {
			l.must(err)
			accepted += size
		}
	}
	return accepted
}

// fillWithBacklog pauses the filler kind, and sends it to a target until its stream refuses it.
func (l *lab) fillWithBacklog(n *cluster.Node, to cluster.Target) {
	l.Helper()
	l.must(n.PauseKind(l.ctx(), filler{}.Kind()))
	if size := l.fill(func(_ int, text string) error { return n.Send(l.ctx(), to, filler{text}) }); size < 1<<20*9/10 {
		l.Errorf("a stream of 1 MiB has accepted only %d bytes", size)
	}
}

func name(prefix string, i int) string { return fmt.Sprint(prefix, "-", i) }
