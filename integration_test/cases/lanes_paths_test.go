package cases_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type laneReport struct{}

func (laneReport) Kind() string { return "lane.report" }

func TestEveryWayToSendKeepsTheLane(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		ctx, jobLane := t.Context(), make(chan string, 1)
		n := w.Node("a", func(n *cluster.Node) {
			cluster.Handle(n, w.handle, cluster.PerLane(nil), cluster.Retry(cluster.RetryPolicy{Retries: 1}))
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[laneReport]) (int, error) {
				jobLane <- m.Lane
				return 0, nil
			}, cluster.PerLane(nil))
		})
		packed, packErr := n.Pack(ctx, cluster.Lane("packed"), task{})
		if err := errors.Join(packErr, n.SendPacked(ctx, packed),
			n.Send(ctx, cluster.Lane("unique"), task{}, cluster.Unique("u")),
			n.Send(ctx, cluster.Lane("unique"), task{}, cluster.Unique("u")),
			n.Send(ctx, cluster.Lane("delayed"), task{}, cluster.After(time.Minute)),
			n.Send(ctx, cluster.Lane("dead"), task{Fails: 2}),
			n.Schedule(ctx, "lane", "@every 50m", task{}, cluster.SendTo(cluster.Lane("tick"))),
			n.Schedule(ctx, "key", "@every 50m", task{}, cluster.SendTo(cluster.Key("k"))),
			jobs.Start(ctx, n, "job-1", cluster.Lane("job"), laneReport{}),
		); err != nil {
			t.Fatal(err)
		}
		w.Advance(time.Hour)
		var handled, sent []string
		for _, r := range clustertest.Handled[task](w.Cluster) {
			handled = append(handled, r.Lane+r.Key)
		}
		for _, s := range clustertest.Sent[task](w.Cluster) {
			sent = append(sent, s.To)
		}
		if slices.Sort(handled); fmt.Sprint(handled) != "[delayed k packed tick unique]" || <-jobLane != "job" {
			t.Errorf("messages were handled in %v", handled)
		}
		if fmt.Sprint(sent) != "[Lane(packed) Lane(unique) Lane(delayed) Lane(dead)]" {
			t.Errorf("messages were sent to %v", sent)
		}
		dead := w.DeadLetters()
		if len(dead) != 1 || dead[0].Lane != "dead" || dead[0].Attempts != 2 {
			t.Fatalf("the dead letters are %+v", dead)
		}
		if err := n.DeadLetters().Replay(ctx, dead[0].Seq); err != nil {
			t.Fatal(err)
		}
		w.Settle()
		if runs := len(w.startsOf("dead")); runs != 3 {
			t.Errorf("the replayed message has run %d times in its lane, want 3", runs)
		}
	})
}

func TestOptionCanBeAddedAndRemovedWithABacklog(t *testing.T) {
	natstest.Heavy(t)
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		sender := w.Node("sender", nil)
		leave := func(n *cluster.Node) {
			if err := n.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		leave(w.join("a"))
		w.send(sender, cluster.Lane("x"), 10, task{})
		limited := w.join("a", sameLimit(cluster.LaneLimit{Rate: 1, Per: time.Hour, Burst: 4}))
		time.Sleep(time.Second) // Only the burst can run.
		leave(limited)
		w.send(sender, cluster.Lane("x"), 5, task{})
		if k := w.overview(sender).Kinds; len(k) != 1 || k[0].Waiting != 11 || k[0].Oldest.IsZero() {
			t.Errorf("without workers, the overview has %+v, want 11 waiting", k)
		}
		w.join("a")
		w.Settle()
		w.wantHandled(15)
		if starts := len(w.startsOf("x")); starts != 15 {
			t.Errorf("15 messages have run %d times", starts)
		}
		w.wantLogged("have moved to the work queue")
	})
}

func TestWorkerUsesAllSlotsAfterAPause(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a", cluster.PerLane(nil), cluster.Concurrency(4))
		if err := n.Pause(task{}.Kind()); err != nil {
			t.Fatal(err)
		}
		w.send(n, cluster.Lane("x"), 4, task{Sleep: 5 * time.Second})
		time.Sleep(time.Second) // The worker refuses the messages.
		if err := n.Resume(task{}.Kind()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second) // No handler returns yet.
		if running := w.mostRunning()["x"]; running != 4 {
			t.Errorf("%d handlers are running, want 4", running)
		}
	})
}

func TestSkippedTicksUseNoTokens(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.join("a", cluster.RateLimit(1, 3*time.Second))
		if err := n.Schedule(t.Context(), "sync", "@every 1s", task{}, cluster.SkipIfBusy()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second) // The rate allows 10 runs.
		if runs := len(w.startsOf("")); runs < 8 || runs > 10 {
			t.Errorf("%d ticks have run, want about 10", runs)
		}
	})
}

func TestLaneStaysFullAfterItsWorkersAreForgotten(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		sender := w.Node("sender", nil)
		worker := w.Join(cluster.Config{Node: "a", Forget: time.Second}, func(n *cluster.Node) {
			cluster.Handle(n, w.handle, sameLimit(cluster.LaneLimit{Rate: 1, Per: time.Hour, MaxBacklog: 3}))
		})
		w.send(sender, cluster.Lane("x"), 5, task{})
		time.Sleep(time.Second) // The dispatcher reports the lane as full.
		if err := worker.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // The record of the worker expires.
		if m, known := sender.View().Member("a"); known {
			t.Fatalf("the worker is still known: %+v", m)
		}
		if err := sender.Send(t.Context(), cluster.Lane("x"), task{}); !errors.Is(err, cluster.ErrFull) {
			t.Errorf("a send to the full lane returns %v", err)
		}
	})
}

func TestFullStreamRefusesSendsAndRecovers(t *testing.T) {
	inLaneWorld(t, func(t *testing.T, w *laneWorld) {
		n := w.Join(cluster.Config{Node: "a", MaxBytes: 1 << 20}, func(n *cluster.Node) {
			cluster.Handle(n, w.handle, cluster.PerLane(func(lane string) cluster.LaneLimit {
				if lane == "slow" {
					return cluster.LaneLimit{Rate: 1, Per: time.Hour}
				}
				return cluster.LaneLimit{Rate: 20}
			}))
		})
		w.send(n, cluster.Lane("slow"), 2, task{}) // The second one keeps purges from reaching later messages.
		stored := 0
		for _, size := range []int{20_000, 500, 0} { // Smaller messages fill the space that a checkpoint would need.
			body := cluster.Raw{Name: task{}.Kind(), Data: fmt.Appendf(nil, `{"Fails":1,"Padding":"%*s"}`, size, "")}
			var err error
			for ; err == nil; stored++ {
				err = n.Send(t.Context(), cluster.Lane("x"), body)
			}
			if stored--; !errors.Is(err, cluster.ErrFull) {
				t.Fatal(err)
			}
		}
		w.send(n, cluster.Any(), 5, task{})
		time.Sleep(20 * time.Second) // Every message needs two attempts, and LATER cannot take all retries.
		w.wantHandled(1 + stored + 5)
		w.send(n, cluster.Lane("x"), 1, task{})
	})
}
