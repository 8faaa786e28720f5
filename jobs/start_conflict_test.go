package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func packFlow(ctx context.Context, t *testing.T, n *cluster.Node, id, data string, opts ...cluster.SendOption) cluster.Packed {
	t.Helper()
	p, err := jobs.Pack(ctx, n, id, cluster.Any(), flow{data}, opts...)
	wantError(t, err, nil)
	return p
}

func TestBatchRefusesOtherMessages(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		c := clustertest.New(t)
		n := c.Node("n", echoFlows(&ran))
		start(t, n, "old", flow{"first"})
		c.Settle()

		err := jobs.StartBatch(t.Context(), n, []jobs.BatchItem{
			{ID: "old", Message: flow{"first"}},
			{ID: "old", Message: flow{"second"}},
			{ID: "new", Message: flow{"first"}},
			{ID: "new", Message: flow{"second"}},
		})
		batch, ok := errors.AsType[*cluster.BatchError](err)
		if !ok || !errors.Is(err, cluster.ErrDuplicate) {
			t.Fatalf("StartBatch() = %v, want a BatchError that matches ErrDuplicate", err)
		}
		for i, want := range []error{nil, cluster.ErrDuplicate, nil, cluster.ErrDuplicate} {
			wantError(t, batch.Errors[i], want)
		}
		if refusal := batch.Errors[1]; cluster.HTTPStatus(refusal) != http.StatusConflict || !strings.Contains(refusal.Error(), "new ID") {
			t.Errorf("the error is %v, want status 409 and the remedy", refusal)
		}

		c.Settle()
		ran.want(t, "old first", "new first")
	})
}

func TestStartAfterAnUnknownOutcomeIsNoDuplicate(t *testing.T) {
	for write := 1; write <= 2; write++ {
		natstest.Bubble(t, func(t *testing.T) {
			var ran journal
			c := clustertest.New(t)
			n, web := c.Node("n", echoFlows(&ran)), c.Node("web", nil)
			start(t, web, "warm", flow{"up"})
			c.Settle()

			c.KillAtWrite("web", write)
			wantError(t, jobs.Start(t.Context(), web, "x", cluster.Any(), flow{"first"}), cluster.ErrUnknown)
			start(t, n, "x", flow{"first"})
			c.Advance(time.Minute)
			ran.want(t, "warm up", "x first")
		})
	}
}

// startWays are the two ways in which a handler starts a job.
var startWays = map[string]func(ctx context.Context, n *cluster.Node, id string, m cluster.Message) error{
	"Start": func(ctx context.Context, n *cluster.Node, id string, m cluster.Message) error {
		return jobs.Start(ctx, n, id, cluster.Any(), m)
	},
	"outbox": func(ctx context.Context, n *cluster.Node, id string, m cluster.Message) error {
		p, err := jobs.Pack(ctx, n, id, cluster.Any(), m)
		if err != nil {
			return err
		}
		return jobs.SendPacked(context.Background(), n, []cluster.Packed{p})
	},
}

func TestRepeatedHandlerMayStartAnotherBody(t *testing.T) {
	natstest.Heavy(t)
	for way, startJob := range startWays {
		for _, failure := range []string{"retry", "snooze", "crash"} {
			t.Run(way+" after a "+failure, func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					var ran, results journal
					c := clustertest.New(t)
					worker := c.Node("worker", echoFlows(&ran))
					began := make(chan struct{})
					handle := func(isFirst *bool) func(*cluster.Node) {
						return func(n *cluster.Node) {
							cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) error {
								err := startJob(ctx, n, "x", flow{fmt.Sprint(*isFirst)})
								results.add(fmt.Sprint(err))
								if !*isFirst {
									return err
								}
								*isFirst = false
								close(began)
								switch failure {
								case "snooze":
									return cluster.Snooze(time.Second)
								case "crash":
									<-ctx.Done()
								}
								return errors.New("not yet")
							})
						}
					}

					c.Node("a", handle(new(true)))
					wantError(t, worker.Send(t.Context(), cluster.Any(), encode{}), nil)
					<-began
					if failure == "crash" {
						c.Kill("a")
						c.Node("b", handle(new(false)))
					}
					c.Advance(2 * time.Minute)

					results.want(t, "<nil>", "<nil>")
					ran.want(t, "x true")
					if letters := deadLetters(t, worker); len(letters) != 0 {
						t.Errorf("got the dead letters %v, want none", letters)
					}
				})
			})
		}
	}
}

// A retry must not turn the error into nil, or the work would be lost after all.
func TestRetriesDoNotHideAReusedID(t *testing.T) {
	natstest.Heavy(t)
	for way, startJob := range startWays {
		t.Run(way, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var ran journal
				c := clustertest.New(t)
				n := c.Node("n", func(n *cluster.Node) {
					echoFlows(&ran)(n)
					cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) error {
						for start := range strings.FieldsSeq(m.Body.URL) {
							id, data, _ := strings.Cut(start, "=")
							if err := startJob(ctx, n, id, flow{data}); err != nil {
								return err
							}
						}
						return nil
					}, cluster.Retry(cluster.RetryPolicy{Retries: 2}))
				})

				start(t, n, "outside", flow{"first"})
				c.Settle()
				for _, starts := range []string{"outside=second", "other=first", "other=second", "own=first own=second"} {
					wantError(t, n.Send(t.Context(), cluster.Any(), encode{starts}), nil)
					c.Advance(time.Minute)
				}

				ran.want(t, "outside first", "other first", "own first")
				letters := deadLetters(t, n)
				if len(letters) != 3 {
					t.Fatalf("got %d dead letters, want one for each reused ID: %v", len(letters), letters)
				}
				for _, l := range letters {
					if !strings.Contains(l.Reason, "exists with another message") {
						t.Errorf("the reason is %q, want it to name the other message", l.Reason)
					}
				}
			})
		})
	}
}

func TestWorkflowMayStartItsChildWithAnotherBody(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t)}
		n := r.join(func(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) error {
			if m.ID == "child" {
				return nil
			}
			for i := range 2 {
				if err := jobs.Start(ctx, n, "child", cluster.Any(), flow{fmt.Sprint(i, time.Now())}); err != nil {
					return err
				}
			}
			return jobs.Sleep(ctx, "nap", time.Minute)
		})
		start(t, n, "parent", flow{})
		r.Advance(time.Hour)
		wantFlow(t, n, "parent", jobs.Done, "")
	})
}

func TestCommittedStartWithAUsedIDBecomesADeadLetter(t *testing.T) {
	natstest.Heavy(t)
	for state, data := range map[jobs.State]string{jobs.Done: "first", jobs.Failed: "fail", jobs.Waiting: "later", jobs.Canceled: "later"} {
		t.Run(string(state), func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var ran journal
				ctx, c := t.Context(), clustertest.New(t)
				n := c.Node("n", echoFlows(&ran))
				var delay []cluster.SendOption
				if data == "later" {
					delay = append(delay, cluster.After(time.Hour))
				}

				rows := []cluster.Packed{
					packFlow(ctx, t, n, "x", data, delay...), packFlow(ctx, t, n, "x", data), packFlow(ctx, t, n, "x", "second", delay...),
				}
				if state == jobs.Canceled {
					wantError(t, errors.Join(jobs.SendPacked(ctx, n, rows[:1]), jobs.Cancel(ctx, n, "x")), nil)
				}
				for range 2 { // The relay repeats its rows.
					wantError(t, jobs.SendPacked(ctx, n, rows), nil)
					c.Settle()
				}

				findRefused := func() (found cluster.DeadLetter) {
					t.Helper()
					count := 0
					for _, l := range deadLetters(t, n) {
						if strings.Contains(l.Reason, "a committed job is not started") {
							found = l
							count++
						}
					}
					if count != 1 || found.ID != "x" || string(found.Message.Data) != `{"Data":"second"}` {
						t.Fatalf("got %d dead letters of refused starts, the last being %+v, want that of the second message", count, found)
					}
					wantFlow(t, n, "x", state, "")
					return found
				}
				wantError(t, n.DeadLetters().Replay(ctx, findRefused().Seq), nil)
				c.Settle()
				findRefused()

				switch state {
				case jobs.Waiting:
					c.Advance(2 * time.Hour)
					ran.want(t, "x later")
				case jobs.Failed:
					for range 2 { // The second retry finds the job's dead letter behind the other one.
						wantError(t, jobs.Retry(ctx, n, "x"), nil)
						c.Settle()
					}
					ran.want(t, "x fail", "x fail", "x fail")
				case jobs.Done:
					letter := findRefused()
					wantError(t, errors.Join(jobs.Delete(ctx, n, "x"), n.DeadLetters().Replay(ctx, letter.Seq)), nil)
					c.Settle()
					ran.want(t, "x first", "x second")
				default:
					ran.want(t)
				}
			})
		})
	}
}

func TestRepeatedRowOfAReplacedJobIsNoDuplicate(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		ctx, c := t.Context(), clustertest.New(t)
		n := c.Node("n", echoFlows(&ran))
		row := []cluster.Packed{packFlow(ctx, t, n, "x", "reject")}
		wantError(t, jobs.SendPacked(ctx, n, row), nil)
		c.Settle()

		start(t, n, "x", flow{"second"}, jobs.ReplaceFailed())
		wantError(t, jobs.SendPacked(ctx, n, row), nil)
		c.Settle()
		if letters := deadLetters(t, n); len(letters) != 0 {
			t.Errorf("got the dead letters %v, want none", letters)
		}
	})
}

func TestRefusedMessageCallsNoHookWithTheIDOfAnotherJob(t *testing.T) {
	for way, send := range map[string]func(context.Context, *cluster.Node, string, cluster.Message) error{
		"outbox": startWays["outbox"],
		"plain": func(ctx context.Context, n *cluster.Node, id string, m cluster.Message) error {
			return n.Send(ctx, cluster.Any(), m, cluster.ID(id))
		},
	} {
		natstest.Bubble(t, func(t *testing.T) {
			var hooks journal
			c := clustertest.New(t)
			n := c.Node("n", func(n *cluster.Node) {
				jobs.Handle(n, func(context.Context, *cluster.Msg[flow]) (string, error) { return "ok", nil },
					cluster.OnDeadLetter(func(_ context.Context, m *cluster.Msg[cluster.Raw], _ error) error {
						hooks.add(way + " " + m.ID)
						return nil
					}))
			})
			start(t, n, "x", flow{"first"})
			c.Settle()

			wantError(t, send(t.Context(), n, "x", flow{"second"}), nil)
			c.Settle()
			hooks.want(t)
			if groups, err := n.DeadLetters().Groups(t.Context(), cluster.DeadFilter{}); len(groups) != 1 || err != nil {
				t.Errorf("%s: the dead letters are %+v, %v; want one", way, groups, err)
			}
		})
	}
}

// notedFlow is the next version of flow.
type notedFlow struct {
	flow
	Note string
}

func TestRepeatByAnotherVersionOfTheTypeIsNoDuplicate(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		c := clustertest.New(t)
		n := c.Node("n", echoFlows(&ran))
		start(t, n, "x", flow{"first"})
		c.Settle()

		wantError(t, jobs.Start(t.Context(), n, "x", cluster.Any(), notedFlow{flow: flow{"first"}}), nil)
		wantError(t, jobs.Start(t.Context(), n, "x", cluster.Any(), notedFlow{flow{"first"}, "new"}), cluster.ErrDuplicate)
	})
}
