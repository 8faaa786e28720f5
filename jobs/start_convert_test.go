package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func startOptions() map[string]cluster.SendOption {
	return map[string]cluster.SendOption{
		"plain": nil, "ReplaceFailed": jobs.ReplaceFailed(), "Reusable": jobs.Reusable(), "Coalesce": jobs.Coalesce(),
	}
}

// startThrough starts a job in one of the three ways.
func startThrough(ctx context.Context, way string, n *cluster.Node, id string, m cluster.Message, o cluster.SendOption) error {
	switch way {
	case "Start":
		return jobs.Start(ctx, n, id, cluster.Any(), m, o)
	case "StartBatch":
		return jobs.StartBatch(ctx, n, []jobs.BatchItem{{ID: id, Message: m}}, o)
	}
	row, err := jobs.Pack(ctx, n, id, cluster.Any(), m, o)
	if err != nil {
		return err
	}
	return jobs.SendPacked(ctx, n, []cluster.Packed{row})
}

func TestEndedIDFollowsTheOptionOfTheCaller(t *testing.T) {
	natstest.Heavy(t)
	for _, change := range [][2]string{
		{"plain", "Reusable"},
		{"ReplaceFailed", "Coalesce"},
		{"Reusable", "plain"},
		{"Coalesce", "ReplaceFailed"},
		{"Reusable", "Coalesce"},
	} {
		t.Run(change[0]+" to "+change[1], func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
				ctx, n := t.Context(), r.join(r.endAsTold)
				r.Node("cashier", func(n *cluster.Node) {
					jobs.Handle(n, func(context.Context, *cluster.Msg[pay]) (bool, error) { return true, nil })
				})
				before, after := startOptions()[change[0]], startOptions()[change[1]]
				for _, way := range []string{"Start", "StartBatch", "Pack"} {
					for data, ended := range map[string]string{
						"old": `done 1 "old"`, "fail": "failed 1 blocked (500)", "reject": "failed 1 no (409)", "cancel": "canceled 1",
					} {
						id := way + " " + data
						start(t, n, id, flow{data}, before)
						time.Sleep(time.Second) // The job runs.
						if data == "cancel" {
							wantError(t, jobs.Cancel(ctx, n, id), nil)
						}

						wantError(t, jobs.Start(ctx, n, id, r.to, pay{}, after), jobrecord.ErrIDInUse)
						var refusal error
						if change[1] == "plain" && way != "Pack" {
							refusal = cluster.ErrDuplicate
						}
						wantError(t, startThrough(ctx, way, n, id, flow{"new"}, after), refusal)
						time.Sleep(time.Second) // The new job runs, if there is one.
						isDone := data == "old"
						if stays := change[1] == "plain" || (change[1] == "ReplaceFailed" && isDone); stays {
							is(t, n, id, ended)
						} else {
							is(t, n, id, `done 1 "new"`)
						}
					}
				}

				hasReplaced := slices.Contains(change[:], "ReplaceFailed") || change[0] == "plain"
				if letters := deadLetters(t, n); hasReplaced && len(letters) != 0 {
					t.Errorf("the old jobs have left the dead letters %v, want none", letters)
				}
			})
		})
	}
}

// Two versions with different options take turns at an ID, as they do during a rolling deploy.
func TestUnfinishedIDCoversAStartWithOtherOptions(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, x := t.Context(), &indexer{t: t}
		n := clustertest.New(t).Node("n", x.register)
		start(t, n, "x", reindex{1})
		start(t, n, "x", reindex{2}, jobs.Reusable())
		wantError(t, jobs.Start(ctx, n, "x", cluster.Any(), reindex{2}, jobs.Reusable(), jobs.FailIfExists()), cluster.ErrDuplicate)

		impatient, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		wantError(t, jobs.Start(impatient, n, "x", cluster.Any(), reindex{3}, jobs.Coalesce()), cluster.ErrNotDelivered)
		start(t, n, "x", reindex{4}, jobs.Coalesce())

		wantError(t, jobs.Start(ctx, n, "x", cluster.Any(), reindex{5}), cluster.ErrDuplicate)
		start(t, n, "x", reindex{6}, jobs.ReplaceFailed())
		wantError(t, jobs.Start(ctx, n, "x", cluster.Any(), reindex{7}, jobs.FailIfExists()), cluster.ErrDuplicate)
		expectVersion(t, n, 4)
		x.expect(1, 4)
	})
}

func TestConcurrentStartsConvertAnIDOnce(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c, x := clustertest.New(t), &indexer{t: t}
		nodes := []*cluster.Node{c.Node("a", x.register), c.Node("b", x.register), c.Node("c", nil)}
		start(t, nodes[0], "x", reindex{0})
		for version := 1; version <= 8; version++ {
			time.Sleep(time.Second) // The job begins.
			wantError(t, jobs.Cancel(t.Context(), nodes[0], "x"), nil)
			var starts sync.WaitGroup
			for i, n := range slices.Concat(nodes, nodes) {
				option := jobs.Reusable()
				if isMixed := version > 4 && i%2 == 0; isMixed || version%2 == 0 {
					option = jobs.ReplaceFailed()
				}
				starts.Go(func() { wantError(t, jobs.Start(t.Context(), n, "x", cluster.Any(), reindex{version}, option), nil) })
			}
			starts.Wait()
		}

		time.Sleep(time.Minute) // Any surplus run would begin.
		x.expect(0, 1, 2, 3, 4, 5, 6, 7, 8)
	})
}

func TestParentGetsTheOutcomeOfAJobThatBecameASeries(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, x := t.Context(), &indexer{t: t}
		c := clustertest.New(t)
		n := c.Node("n", x.register)
		await := func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (int, error) {
				if m.ID == "parent" {
					if err := jobs.Start(ctx, n, "x", cluster.Any(), reindex{1}); err != nil {
						return 0, err
					}
				}
				if err := jobs.AwaitJobs(ctx, "x"); err != nil {
					return 0, err
				}
				return jobs.Result[int](ctx, n, "x")
			})
		}
		waiters := c.Node("waiters", await)
		for _, id := range []string{"parent", "stranger"} {
			start(t, n, id, encode{})
			time.Sleep(time.Second) // The job is suspended.
		}
		wantError(t, waiters.Leave(ctx), nil)

		expectVersion(t, n, 1)
		start(t, n, "x", reindex{2}, jobs.Reusable())
		expectVersion(t, n, 2)
		c.Node("waiters", await)
		for _, id := range []string{"parent", "stranger"} {
			if got, err := jobs.Result[int](ctx, n, id); got != 1 || err != nil {
				t.Errorf("Result(%s) = %d, %v, want 1", id, got, err)
			}
		}
	})
}

// Sending only the message is what a starter does that crashes, or loses the ID to a plain job.
func TestRunWaitsForAPlainJobWithItsID(t *testing.T) {
	for mode, want := range map[string][]int{"Coalesce": {1, 2}, "Reusable": {1}} {
		t.Run(mode, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				x := &indexer{t: t}
				n := clustertest.New(t).Node("n", x.register)
				start(t, n, "x", reindex{1})
				wantError(t, n.SendPacked(t.Context(), []cluster.Packed{packVersion(t, n, 2, startOptions()[mode])}), nil)

				time.Sleep(25 * time.Second) // Both have time to run.
				x.expect(want...)
				expectVersion(t, n, want[len(want)-1])
			})
		})
	}
}

func TestCancellationOvertakesAPackedRunThatWaits(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, x := t.Context(), &indexer{t: t}
		n := clustertest.New(t).Node("n", x.register)
		start(t, n, "x", reindex{1}, cluster.After(day))
		row := packVersion(t, n, 2, jobs.Coalesce())
		wantError(t, batchErrors(t, jobs.SendPacked(ctx, n, []cluster.Packed{row}))[0], jobrecord.ErrNotStopped)

		wantError(t, jobs.SendPacked(ctx, n, []cluster.Packed{row, {Data: packedjob.PackCancel("x")}}), nil)
		is(t, n, "x", "canceled 0")
		start(t, n, "x", reindex{3}, jobs.Coalesce())
		expectVersion(t, n, 3)
		x.expect(3)
	})
}

func TestConversionKeepsFailedUndosAndDropsLeftovers(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
		ctx, n := t.Context(), r.join(r.endAsTold)
		start(t, n, "plain saga", flow{"bad undo"})
		start(t, n, "reusable saga", flow{"bad undo"}, jobs.Reusable())
		start(t, n, "x", flow{"old"}, cluster.After(time.Hour))
		wantError(t, jobs.Cancel(ctx, n, "x"), nil)
		start(t, n, "x", flow{"new"}, jobs.Reusable())
		r.Advance(2 * time.Hour)

		r.ran.want(t, "new")
		wantError(t, jobs.Start(ctx, n, "plain saga", r.to, flow{}, jobs.Reusable()), jobrecord.ErrUndoFailed)
		wantError(t, jobs.Start(ctx, n, "reusable saga", r.to, flow{}, jobs.ReplaceFailed()), jobrecord.ErrUndoFailed)
		if letters := deadLetters(t, n); len(letters) != 2 {
			t.Errorf("the dead letters are %v, want those of the two sagas", letters)
		}
	})
}

func TestPushOrStartAlternatesWithASeries(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		n, _ := joinWorker(t, func(ctx context.Context, m *cluster.Msg[encode]) (string, error) {
			var item string
			_, err := jobs.AwaitAny(ctx, "next", time.Hour, jobs.OnPush("item", &item))
			return m.Body.URL + " " + item, err
		})
		for round := range 2 {
			start(t, n, "x", encode{"run"}, jobs.Reusable())
			for _, taker := range []string{"run", "job"} {
				wantError(t, jobs.PushOrStart(ctx, n, "x", "item", fmt.Sprint(round), cluster.Any(), encode{"job"}), nil)
				want := fmt.Sprint(taker, " ", round)
				if got, err := jobs.Result[string](ctx, n, "x"); got != want || err != nil {
					t.Fatalf("Result() = %q, %v, want %q", got, err, want)
				}
			}
		}
	})
}

func TestRetriedRunYieldsToALaterPlainJob(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		x := &indexer{t: t, work: func(_ context.Context, m *cluster.Msg[reindex]) error {
			if m.Body.Version < 3 {
				return cluster.Permanent(errors.New("blocked"))
			}
			return nil
		}}
		n := clustertest.New(t).Node("n", x.register)
		start(t, n, "x", reindex{1}, jobs.Reusable())
		first, err := jobs.Get(ctx, n, "x")
		wantError(t, err, nil)
		for i, option := range []cluster.SendOption{jobs.Reusable(), jobs.ReplaceFailed()} {
			time.Sleep(time.Second) // The previous run fails.
			start(t, n, "x", reindex{i + 2}, option)
		}
		expectVersion(t, n, 3)

		wantError(t, jobs.Retry(ctx, n, first.ID), nil)
		_, err = jobs.Result[int](ctx, n, first.ID)
		wantError(t, err, jobs.ErrCanceled)
		x.expect(1, 2, 3)
	})
}
