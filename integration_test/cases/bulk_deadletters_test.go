package cases_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/inspect/deadletters"
	"github.com/catga/catga-go/internal/natstest"
)

// incident is a cluster whose notes have all become dead letters, and whose handler succeeds again.
type incident struct {
	*clustertest.Cluster
	node *cluster.Node

	mu      sync.Mutex
	isFixed bool
	handled map[string][]int // the numbers of the notes, by key
}

// inIncident calls test after send has been called for each number up to count.
func inIncident(t *testing.T, count int, send func(*cluster.Node, int, note) error, test func(*testing.T, *incident)) {
	natstest.Bubble(t, func(t *testing.T) {
		in := &incident{Cluster: clustertest.New(t), handled: map[string][]int{}}
		in.node = in.Node("n", func(n *cluster.Node) {
			cluster.Handle(n, in.handle)
			cluster.Subscribe(n, "billing", in.handle)
		})
		for i := range count {
			check(t, send(in.node, i, note{strconv.Itoa(i)}))
		}
		in.Settle()

		in.mu.Lock()
		in.isFixed = true
		in.mu.Unlock()
		test(t, in)
	})
}

func (in *incident) handle(_ context.Context, m *cluster.Msg[note]) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.isFixed {
		return cluster.Permanent(errors.New("the provider is down"))
	}

	n, err := strconv.Atoi(m.Body.Text)
	in.handled[m.Key] = append(in.handled[m.Key], n)
	return err
}

// wantHandled checks that so many notes have run once each, in order for each key.
func (in *incident) wantHandled(t *testing.T, want int) {
	t.Helper()
	in.Settle()
	in.mu.Lock()
	defer in.mu.Unlock()

	var all []int
	for key, numbers := range in.handled {
		if key != "" && !slices.IsSorted(numbers) {
			t.Errorf("key %s has handled %v, want them in order", key, numbers)
		}
		all = append(all, numbers...)
	}
	slices.Sort(all)
	if runs, distinct := len(all), len(slices.Compact(all)); runs != want || distinct != want {
		t.Errorf("%d notes have had %d runs, want %d each", distinct, runs, want)
	}
}

func sendToAny(n *cluster.Node, _ int, m note) error {
	return n.Send(context.Background(), cluster.Any(), m)
}

func sendToKeys(n *cluster.Node, i int, m note) error {
	return n.Send(context.Background(), cluster.Key(fmt.Sprint(i%2)), m)
}

func TestReplayAllSharesRoundTripsAndKeepsOrder(t *testing.T) {
	natstest.Heavy(t)
	const letters, latency = 300, 10 * time.Millisecond
	for name, send := range map[string]func(*cluster.Node, int, note) error{
		"work queue": sendToAny,
		"keys":       sendToKeys,
		"events": func(n *cluster.Node, i int, m note) error {
			return n.Publish(context.Background(), m, cluster.OrderingKey(fmt.Sprint(i%2)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inIncident(t, letters, send, func(t *testing.T, in *incident) {
				in.SetLatency(latency)
				began := time.Now()
				if done, err := in.node.DeadLetters().ReplayAll(t.Context(), cluster.DeadFilter{}); done != letters || err != nil {
					t.Fatalf("ReplayAll() = %d, %v; want %d", done, err, letters)
				}
				atMost(t, "delays of the link", int(time.Since(began)/latency), letters/2)

				in.SetLatency(0)
				in.wantHandled(t, letters)
			})
		})
	}
}

func TestInterruptedReplayContinuesInOrder(t *testing.T) {
	natstest.Heavy(t)
	const letters = 300
	inIncident(t, letters, sendToKeys, func(t *testing.T, in *incident) {
		in.SetLatency(10 * time.Millisecond)
		total, calls := 0, 0
		for patience := 30 * time.Millisecond; total < letters; patience += 40 * time.Millisecond {
			ctx, interrupt := context.WithCancel(t.Context())
			time.AfterFunc(patience, interrupt)
			done, err := in.node.DeadLetters().ReplayAll(ctx, cluster.DeadFilter{})
			if total += done; err == nil && total < letters || err != nil && !errors.Is(err, context.Canceled) {
				t.Fatalf("after %d dead letters, ReplayAll returns %v", total, err)
			}
			calls++
			time.Sleep(patience) // The timer fires.
		}
		if total != letters || calls < 3 {
			t.Errorf("%d calls have replayed %d dead letters, want several and %d", calls, total, letters)
		}

		in.SetLatency(0)
		in.wantHandled(t, letters)
	})
}

func TestReplayRateCountsOnlyDeadLettersThatExist(t *testing.T) {
	inIncident(t, 4, sendToAny, func(t *testing.T, in *incident) {
		var seqs []uint64
		for l, err := range in.node.DeadLetters().List(t.Context(), "") {
			check(t, err)
			seqs = append(seqs, l.Seq)
		}
		check(t, in.node.DeadLetters().Drop(t.Context(), seqs[1]))
		letters, err := deadletters.Of(in.node.DeadLetters())
		check(t, err)

		began := time.Now()
		done, err := letters.Settle(t.Context(), seqs, deadletters.Settlement{Action: deadletters.Replay, PerSecond: 2})
		if took := time.Since(began); done != 3 || err != nil || took.Round(100*time.Millisecond) != time.Second {
			t.Errorf("replayed %d in %v (%v), want 3 in 1s", done, took, err)
		}
		in.wantHandled(t, 3)
	})
}
