package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

func describeTimeline(t *testing.T, n *cluster.Node, id string) string {
	var lines []string
	for _, e := range inspect(t, n, id).Timeline {
		lines = append(lines, strings.TrimSpace(fmt.Sprint(e.Type, " ", e.Name, " ", e.Error)))
	}
	return strings.Join(lines, "; ")
}

func wantInTimeline(t *testing.T, n *cluster.Node, id, text string) {
	t.Helper()
	if timeline := describeTimeline(t, n, id); !strings.Contains(timeline, text) {
		t.Errorf("the timeline lacks %q: %s", text, timeline)
	}
}

// Everything arrives while the kind is paused, so the order of arrival decides and not that of the cases.
func TestFirstOfSeveral(t *testing.T) {
	natstest.Heavy(t)
	for _, order := range []string{"paid abort note child", "child note abort paid", "note child paid abort", "abort timeout child note paid"} {
		t.Run(order, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (string, error) {
					names, won := []string{"paid", "abort", "note", "child"}, []string(nil)
					for round := range strings.Count(order, " ") + 1 {
						name, timeout := fmt.Sprint("round ", round), time.Minute
						if slices.Contains(won, "timeout") {
							timeout = 0
						}
						i, err := jobs.AwaitAny(ctx, name, timeout,
							jobs.OnSignal("paid", nil), jobs.OnSignal("abort", new(bool)), jobs.OnPush("note", new(bool)), jobs.OnJob("child"))
						switch {
						case errors.Is(err, jobs.ErrTimeout):
							won = append(won, "timeout")
						case err != nil:
							return "", err
						default:
							won = append(won, names[i])
						}
					}
					return strings.Join(won, " "), jobs.Sleep(ctx, "replay", time.Second)
				}))
				start(t, n, "child", flow{}, cluster.After(day))
				startFlows(t, n, cluster.Any(), "x")
				time.Sleep(time.Second)
				if d := inspect(t, n, "x"); d.Reason != "any" || d.WaitsFor != "any round 0" || len(d.Cases) != 4 {
					t.Errorf("the job waits for %q with the cases %q", d.WaitsFor, d.Cases)
				}
				for i, event := range strings.Fields(order) {
					if event == "timeout" || i == 0 && !strings.Contains(order, "timeout") {
						wantError(t, n.PauseKind(ctx, "flow"), nil)
					}
					switch event {
					case "child":
						wantError(t, jobs.Cancel(ctx, n, "child"), nil)
					case "note":
						wantError(t, jobs.Push(ctx, n, "x", "note", true), nil)
					case "timeout":
						time.Sleep(time.Minute)
					default:
						var want error
						if i > 0 && strings.Contains(order, "timeout") { // The paused job cannot tell whether it waits again.
							want = cluster.ErrUnknown
						}
						wantError(t, jobs.Signal(ctx, n, "x", event, true), want)
					}
					time.Sleep(time.Second)
				}
				wantError(t, n.ResumeKind(ctx, "flow"), nil)
				time.Sleep(5 * time.Second)
				is(t, n, "x", fmt.Sprintf("done 1 %q", order))
			})
		})
	}
}

// collectCart is a shopping cart that receives items until it is checked out.
func collectCart(ctx context.Context, _ *cluster.Node, _ string) (cart []int, _ error) {
	for round := 0; ; round++ {
		var item int
		i, err := jobs.AwaitAny(ctx, fmt.Sprint("round ", round), time.Hour, jobs.OnSignal("checkout", nil), jobs.OnPush("item", &item))
		if err != nil || i == 0 {
			return cart, err
		}
		cart = append(cart, item)
	}
}

func TestPushedValuesAreReceivedOnceAndInOrder(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const senders, each = 4, 40
		ctx, c := t.Context(), clustertest.New(t)
		nodes := []*cluster.Node{c.Node("a", handleFlows(collectCart)), c.Node("b", handleFlows(collectCart))}
		startFlows(t, nodes[0], cluster.Any(), "x")
		var pushes sync.WaitGroup
		for sender := range senders {
			for _, n := range nodes { // Both nodes push every value.
				pushes.Go(func() {
					for i := range each {
						item := sender*each + i
						wantError(t, jobs.Push(ctx, n, "x", "item", item, cluster.Unique(fmt.Sprint(item))), nil)
					}
				})
			}
		}
		pushes.Wait()
		wantError(t, jobs.Push(ctx, nodes[0], "x", "item", 7, cluster.ID("7")), cluster.ErrDuplicate)
		wantError(t, jobs.Signal(ctx, nodes[0], "x", "checkout", true), nil)
		cart, err := jobs.Result[[]int](ctx, nodes[0], "x")
		wantError(t, err, nil)
		next := [senders]int{}
		for _, item := range cart {
			if item%each != next[item/each] {
				natstest.Violationf(t, "item %d is out of order in %v", item, cart)
			}
			next[item/each]++
		}
		if len(cart) != senders*each {
			natstest.Violationf(t, "the cart has %d of %d items", len(cart), senders*each)
		}
		wantError(t, jobs.Push(ctx, nodes[0], "x", "item", 1), jobs.ErrEnded)
		wantError(t, jobs.Push(ctx, nodes[0], "x", "item", 7, cluster.Unique("7")), nil)
		wantError(t, jobs.Push(ctx, nodes[0], "none", "item", 1), jobs.ErrNotFound)
	})
}

func TestPushCostsTheSameUntilTheQueueIsFull(t *testing.T) {
	natstest.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(collectCart))
		start(t, n, "x", flow{}, cluster.After(day))
		var bytes [10]uint64
		for i := range bytes {
			before := n.Conn().Stats()
			for range 1000 {
				wantError(t, jobs.Push(ctx, n, "x", "item", 1), nil)
			}
			after := n.Conn().Stats()
			bytes[i] = after.InBytes + after.OutBytes - before.InBytes - before.OutBytes
		}
		if bytes[9] > 2*bytes[0] {
			t.Errorf("each thousand pushes took these bytes: %v", bytes)
		}
		wantError(t, jobs.Push(ctx, n, "x", "item", 1), cluster.ErrFull)
	})
}

func TestUnreceivedValuesAreReported(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(collectCart))
		start(t, n, "x", flow{}, cluster.After(time.Second))
		wantError(t, errors.Join(
			jobs.Push(ctx, n, "x", "item", "one"), jobs.Push(ctx, n, "x", "item", 2),
			jobs.Signal(ctx, n, "x", "checkout", true), jobs.Push(ctx, n, "x", "item", 3),
		), nil)
		if err := jobs.Push(ctx, n, "x", "item", 4, cluster.After(time.Hour)); cluster.HTTPStatus(err) != 400 {
			t.Errorf("a push with a delay returns %v", err)
		}
		time.Sleep(10 * time.Minute) // The first value uses up the retries.
		is(t, n, "x", "done 1 [2]")
		wantInTimeline(t, n, "x", "dropped item a value was skipped")
		wantInTimeline(t, n, "x", "received push item; received signal checkout; dropped item the job has not received the last 1 of 3 values")
		time.Sleep(jobstore.EmptySlotRetention)
		if entries := listJobSubjects(t, openStream(t, n, wire.Jobs)); len(entries) != 1 {
			t.Errorf("the bucket has the entries %v, want only the record", entries)
		}
	})
}

func TestUnreceivedValuesAreNoAlarmAfterACancellation(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n, logs := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (int, error) {
			if m.ID == "with an undo" {
				jobs.Undo(ctx, "nothing", func(context.Context) error { return nil })
			}
			return 0, jobs.Sleep(ctx, "nap", 5*time.Second)
		})
		for _, c := range []struct {
			id       string
			canceled bool
			warnings int
		}{{"plain", true, 0}, {"with an undo", true, 0}, {"done", false, 1}} {
			start(t, n, c.id, encode{})
			time.Sleep(time.Second)
			wantError(t, jobs.Push(t.Context(), n, c.id, "item", 1), nil)
			if c.canceled {
				wantError(t, jobs.Cancel(t.Context(), n, c.id), nil)
			}
			time.Sleep(6 * time.Second)
			wantInTimeline(t, n, c.id, "the job has not received the last 1 of 1 values")
			if got := logs.Count("without receiving values"); got != c.warnings {
				t.Errorf("%s: %d warnings, want %d", c.id, got, c.warnings)
			}
		}
	})
}

// A sender hangs at each point of its push in turn, while another value takes its slot and ends the job.
func TestPushThatLosesItsSlotIsNotAccepted(t *testing.T) {
	natstest.Heavy(t)
	for name, opts := range map[string][]cluster.SendOption{"with an ID": {cluster.Unique("slow")}, "without": nil} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				ctx, c := t.Context(), clustertest.New(t)
				n := c.Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (item string, err error) {
					_, err = jobs.AwaitAny(ctx, "first", day, jobs.OnPush("item", &item))
					return item, err
				}))
				slow := c.Node("slow", nil)
				c.SetLatency(time.Millisecond)
				for delay := range 10 {
					id := fmt.Sprint("x", delay)
					startFlows(t, n, cluster.Any(), id)
					time.Sleep(time.Second)
					pushed := make(chan error)
					go func() { pushed <- jobs.Push(ctx, slow, id, "item", "slow", opts...) }()
					time.Sleep(time.Duration(delay)*time.Millisecond + time.Millisecond/2)
					c.Hang("slow")
					fastErr := jobs.Push(ctx, n, id, "item", "fast")
					time.Sleep(2500 * time.Millisecond)
					c.Heal("slow")
					slowErr := <-pushed
					if timeline := describeTimeline(t, n, id); fastErr == nil && slowErr == nil && !strings.Contains(timeline, "dropped") {
						natstest.Violationf(t, "two pushes to %s are accepted, but its timeline is: %s", id, timeline)
					}
				}
			})
		})
	}
}

func TestUpdatableTimer(t *testing.T) {
	c, n := newFlowCluster(t, func(ctx context.Context, _ *cluster.Node, _ string) (int, error) {
		for updates, wait := 0, day; ; updates++ {
			_, err := jobs.AwaitAny(ctx, fmt.Sprint("timer ", updates), wait, jobs.OnPush("wake in", &wait))
			if errors.Is(err, jobs.ErrTimeout) {
				return updates, nil
			} else if err != nil {
				return 0, err
			}
		}
	})
	startFlows(t, n, cluster.Any(), "x")
	for _, wait := range []time.Duration{100 * day, time.Hour} {
		c.Advance(20 * time.Hour)
		wantError(t, jobs.Push(t.Context(), n, "x", "wake in", wait), nil)
	}
	c.Advance(59 * time.Minute)
	wantFlow(t, n, "x", jobs.Waiting, "any timer 2")
	c.Advance(2 * time.Minute)
	wantFlow(t, n, "x", jobs.Done, "2")
}

func TestSlidingWindow(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const total, width = 200, 8
		var running, most atomic.Int32
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[pay]) (int, error) {
				most.Store(max(most.Load(), running.Add(1)))
				defer running.Add(-1)
				time.Sleep(time.Duration(m.Body.Cents%7) * 10 * time.Millisecond)
				return m.Body.Cents, nil
			}, cluster.Concurrency(total))
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[flow]) (sum int, _ error) {
				var ids []string
				var window []jobs.Case
				for next, round := 0, 0; round < total; round++ {
					for ; next < total && len(ids) < width; next++ {
						id := fmt.Sprint(m.ID, "/", next)
						if err := jobs.Start(ctx, n, id, cluster.Any(), pay{Cents: next}); err != nil {
							return 0, err
						}
						ids, window = append(ids, id), append(window, jobs.OnJob(id))
					}
					i, err := jobs.AwaitAny(ctx, fmt.Sprint("round ", round), math.MaxInt64, window...)
					if err != nil {
						return 0, err
					}
					part, err := jobs.Result[int](ctx, n, ids[i])
					if err != nil {
						return 0, err
					}
					sum += part
					ids, window = slices.Delete(ids, i, i+1), slices.Delete(window, i, i+1)
				}
				return sum, nil
			})
		})
		startFlows(t, n, cluster.Any(), "x")
		time.Sleep(30 * time.Second) // This is too short for the parent to poll.
		is(t, n, "x", fmt.Sprint("done 1 ", total*(total-1)/2))
		if most.Load() > width {
			t.Errorf("%d children ran at a time, want at most %d", most.Load(), width)
		}
	})
}

func TestMistakesWithCasesAndUndosFailLoudly(t *testing.T) {
	await := func(ctx context.Context, cases ...jobs.Case) error {
		_, err := jobs.AwaitAny(ctx, "w", 0, cases...)
		return err
	}
	nothing := func(context.Context) error { return nil }
	cases := map[string]func(ctx context.Context) error{
		"has 0 cases":    func(ctx context.Context) error { return await(ctx) },
		"is empty":       func(ctx context.Context) error { return await(ctx, jobs.Case{}) },
		"pass a pointer": func(ctx context.Context) error { return await(ctx, jobs.OnSignal("a", true)) },
		"listed twice":   func(ctx context.Context) error { return await(ctx, jobs.OnPush("a", nil), jobs.OnPush("a", nil)) },
		"for itself":     func(ctx context.Context) error { return await(ctx, jobs.OnJob("for itself")) },
		"no such job":    func(ctx context.Context) error { return await(ctx, jobs.OnJob("nobody")) },
		"each wait its own name": func(ctx context.Context) error {
			_ = await(ctx, jobs.OnSignal("a", nil))
			return await(ctx, jobs.OnSignal("a", nil))
		},
		"each undo its own name": func(ctx context.Context) error {
			jobs.Undo(ctx, "a", nothing)
			jobs.Undo(ctx, "a", nothing)
			return nil
		},
		"inside a step": func(ctx context.Context) error {
			_, err := jobs.Step(ctx, "s", func(ctx context.Context) (bool, error) { jobs.Undo(ctx, "a", nothing); return true, nil })
			return err
		},
		"or in an undo": func(ctx context.Context) error {
			jobs.Undo(ctx, "a", func(ctx context.Context) error { _ = jobs.Sleep(ctx, "nap", day); return nil })
			return cluster.Permanent(errors.New("no"))
		},
		"needs a function": func(context.Context) error { jobs.Undo(context.Background(), "a", nothing); return nil },
	}
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, id string) (bool, error) {
			return true, cases[id](ctx)
		}))
		for id := range cases {
			startFlows(t, n, cluster.Any(), id)
		}
		time.Sleep(10 * time.Second)
		for id := range cases {
			wantFlow(t, n, id, jobs.Failed, id)
		}
	})
}
