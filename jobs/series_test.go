package jobs_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// indexer is a handler that records the versions with which it runs, and reports runs that overlap.
type indexer struct {
	t    *testing.T
	work func(context.Context, *cluster.Msg[reindex]) error // default: sleep for 10 s

	mu       sync.Mutex
	running  bool
	versions []int
}

func (x *indexer) register(n *cluster.Node) {
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[reindex]) (int, error) {
		x.mu.Lock()
		if x.running {
			natstest.Violationf(x.t, "version %d runs concurrently with another one", m.Body.Version)
		}
		x.running, x.versions = true, append(x.versions, m.Body.Version)
		x.mu.Unlock()
		defer func() {
			x.mu.Lock()
			defer x.mu.Unlock()
			x.running = false
		}()
		if x.work != nil {
			return m.Body.Version, x.work(ctx, m)
		}
		select {
		case <-time.After(10 * time.Second):
			return m.Body.Version, nil
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	})
}

func (x *indexer) expect(want ...int) {
	x.t.Helper()
	x.mu.Lock()
	defer x.mu.Unlock()
	if !slices.Equal(x.versions, want) {
		natstest.Violationf(x.t, "the handler ran with the versions %v, want %v", x.versions, want)
	}
}

func expectVersion(t *testing.T, n *cluster.Node, want int) {
	t.Helper()
	if got, err := jobs.Result[int](t.Context(), n, "x"); got != want || err != nil {
		t.Fatalf("the result is %d, %v; want %d", got, err, want)
	}
}

func packVersion(t *testing.T, n *cluster.Node, version int, opts ...cluster.SendOption) cluster.Packed {
	t.Helper()
	p, err := jobs.Pack(t.Context(), n, "x", cluster.Any(), reindex{version}, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestCoalesceRunsOnceMoreAfterTheLastEdit(t *testing.T) {
	natstest.Heavy(t)
	for name, to := range map[string]cluster.Target{"Any": cluster.Any(), "Key": cluster.Key("k")} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				c, x := clustertest.New(t), &indexer{t: t}
				nodes := []*cluster.Node{c.Node("a", x.register), c.Node("b", x.register), c.Node("c", nil), c.Node("d", nil)}
				edit := func(n *cluster.Node, version int) {
					if err := jobs.Start(t.Context(), n, "x", to, reindex{version}, jobs.Coalesce()); err != nil {
						t.Error(err)
					}
				}
				edit(nodes[0], 0)
				time.Sleep(2 * time.Second)
				var edits sync.WaitGroup
				for i := 1; i < 1000; i++ {
					edits.Go(func() { edit(nodes[i%len(nodes)], i) })
				}
				edits.Wait()
				edit(nodes[2], 1000)
				x.expect(0)
				expectVersion(t, nodes[3], 1000)
				time.Sleep(15 * time.Second)
				x.expect(0, 1000)
			})
		})
	}
}

func TestReusableIDIsUniqueUntilTheJobHasFinished(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c, x := clustertest.New(t), &indexer{t: t}
		nodes := []*cluster.Node{c.Node("a", x.register), c.Node("b", x.register), c.Node("c", nil)}
		for version := range 3 {
			for range 2 { // The second crowd arrives while the job is running.
				var starts sync.WaitGroup
				for i := range 30 {
					starts.Go(func() {
						err := jobs.Start(t.Context(), nodes[i%3], "x", cluster.Any(), reindex{version}, jobs.Reusable())
						if err != nil {
							t.Error(err)
						}
					})
				}
				starts.Wait()
				time.Sleep(time.Second)
			}
			if version != 1 {
				expectVersion(t, nodes[2], version)
			} else if err := jobs.Cancel(t.Context(), nodes[2], "x"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		x.expect(0, 1, 2)
	})
}

// The next run waits for the retries and the sleeps of the current one, and inherits none of its steps.
func TestNextRunWaitsUntilItsPredecessorHasEnded(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var steps []int
		x := &indexer{t: t, work: func(ctx context.Context, m *cluster.Msg[reindex]) error {
			_, err := jobs.Step(ctx, "read", func(context.Context) (int, error) {
				steps = append(steps, m.Body.Version)
				return 0, nil
			})
			switch {
			case err != nil:
				return err
			case m.Body.Version == 1:
				if _, err := jobs.AwaitSignal[bool](ctx, "go", time.Hour); err != nil {
					return err
				}
				return cluster.Permanent(errors.New("the first run becomes a dead letter"))
			case m.Attempt == 1:
				return errors.New("the retry must get the latest body too")
			}
			return nil
		}}
		n := clustertest.New(t).Node("n", x.register)
		for version := 1; version <= 3; version++ {
			if err := jobs.Start(t.Context(), n, "x", cluster.Key("k"), reindex{version}, jobs.Coalesce()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		x.expect(1)
		if err := jobs.Signal(t.Context(), n, "x", "go", true); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		expectVersion(t, n, 3)
		x.expect(1, 1, 3, 3)
		if took := time.Since(begin); !slices.Equal(steps, []int{1, 3}) || took > 10*time.Second {
			t.Errorf("the steps ran for %v within %v, want [1 3] without polling", steps, took)
		}
	})
}

func TestCoalescedRunsSurviveACrash(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c, first, second := clustertest.New(t), &indexer{t: t}, &indexer{t: t}
		client := c.Node("client", nil)
		c.Node("a", first.register)
		for version := 1; version <= 3; version++ {
			start(t, client, "x", reindex{version}, jobs.Coalesce())
			time.Sleep(time.Second)
		}
		c.Node("b", second.register)
		c.Kill("a")
		expectVersion(t, client, 3)
		first.expect(1)
		second.expect(1, 3)
	})
}

// Sending only the message is what a starter does before it crashes, and all that a relay of an earlier release does.
func TestHandlersCoalesceRunsThatNobodyEntered(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		x := &indexer{t: t}
		n := clustertest.New(t).Node("n", x.register)
		for version := range 5 {
			if err := n.SendPacked(t.Context(), []cluster.Packed{packVersion(t, n, version, jobs.Coalesce())}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		expectVersion(t, n, 1)
		time.Sleep(5 * time.Second)
		x.expect(0, 1)
	})
}

func TestSendPackedStartsEachJobOnce(t *testing.T) {
	natstest.Heavy(t)
	for name, c := range map[string]struct {
		option cluster.SendOption
		want   int
	}{"plain": {nil, 0}, "Reusable": {jobs.Reusable(), 0}, "Coalesce": {jobs.Coalesce(), 199}} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				x := &indexer{t: t}
				n := clustertest.New(t).Node("n", x.register)
				var rows []cluster.Packed
				for version := range 200 {
					rows = append(rows, packVersion(t, n, version, c.option))
				}
				if err := jobs.SendPacked(t.Context(), n, rows); err != nil {
					t.Fatal(err)
				}
				expectVersion(t, n, c.want)
				if name != "Coalesce" { // The relay crashed before it deleted the rows.
					if err := jobs.SendPacked(t.Context(), n, rows); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(5 * time.Second)
				x.expect(c.want)
			})
		})
	}
}

func TestPackKeepsTheOptions(t *testing.T) {
	for name, option := range map[string]cluster.SendOption{"plain": nil, "Coalesce": jobs.Coalesce()} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				ctx := t.Context()
				n := clustertest.New(t).Node("n", func(n *cluster.Node) {
					jobs.Handle(n, func(_ context.Context, m *cluster.Msg[reindex]) (string, error) { return m.Lane, nil },
						cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 1} }))
				})
				row, err := jobs.Pack(ctx, n, "x", cluster.Lane("acme"), reindex{}, option, jobs.Label("shop", "5"))
				if err == nil {
					err = jobs.SendPacked(ctx, n, []cluster.Packed{row})
				}
				if err != nil {
					t.Fatal(err)
				}
				if lane, err := jobs.Result[string](ctx, n, "x"); lane != "acme" {
					t.Errorf("the job ran in the lane %q, %v", lane, err)
				}
				if page, err := jobs.List(ctx, n, jobs.Filter{Labels: map[string]string{"shop": "5"}}); len(page.Jobs) != 1 {
					t.Errorf("the label matches %+v, %v", page.Jobs, err)
				}
			})
		})
	}
}

func TestCancelEndsBothRuns(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		x := &indexer{t: t}
		n := clustertest.New(t).Node("n", x.register)
		for version := 1; version <= 2; version++ {
			start(t, n, "x", reindex{version}, jobs.Coalesce())
			time.Sleep(time.Second)
		}
		if err := jobs.Cancel(t.Context(), n, "x"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		is(t, n, "x", "canceled 1")
		start(t, n, "x", reindex{3}, jobs.Coalesce())
		expectVersion(t, n, 3)
		x.expect(1, 3)
	})
}

func TestReusableIDOutlastsALongSleep(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const day = 24 * time.Hour
		c := clustertest.New(t)
		x := &indexer{t: t, work: func(ctx context.Context, _ *cluster.Msg[reindex]) error { return jobs.Sleep(ctx, "trial", 90*day) }}
		n := c.Node("n", x.register)
		start(t, n, "x", reindex{1}, jobs.Reusable())
		c.Settle()
		c.Advance(60 * day)
		start(t, n, "x", reindex{2}, jobs.Reusable())
		c.Advance(30*day + time.Hour)
		expectVersion(t, n, 1)
		c.Advance(2 * day)
		start(t, n, "x", reindex{3}) // The pointer has expired with its run, so a plain job can have the ID.
		c.Settle()
		x.expect(1, 1, 3)
	})
}

func TestSeriesMistakes(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, x := t.Context(), &indexer{t: t}
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			x.register(n)
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) (bool, error) { return true, jobs.AwaitJobs(ctx, "x") })
		})
		start(t, n, "x", reindex{}, jobs.Coalesce())
		start(t, n, "plain", reindex{}, cluster.After(time.Hour))
		start(t, n, "parent", encode{})
		_, awaited := jobs.Result[bool](ctx, n, "parent")
		large := encode{URL: strings.Repeat("x", 400_000)}
		for _, c := range []struct {
			err    error
			status int
			text   string
		}{
			{jobs.Start(ctx, n, "x", cluster.Any(), encode{}), http.StatusConflict, "Coalesce or Reusable"},
			{jobs.Start(ctx, n, "plain", cluster.Any(), encode{}, jobs.Reusable()), http.StatusConflict, "already used"},
			{jobs.Start(ctx, n, "x", cluster.Any(), encode{}, jobs.Coalesce()), http.StatusConflict, "already used"},
			{jobs.Start(ctx, n, "", cluster.Any(), reindex{}, jobs.Coalesce()), http.StatusBadRequest, "empty"},
			{jobs.Start(ctx, n, "y ", cluster.Any(), reindex{}, jobs.Coalesce()), http.StatusBadRequest, "space"},
			{jobs.Start(ctx, n, "y", cluster.Any(), large, jobs.Coalesce()), http.StatusRequestEntityTooLarge, "reference"},
			{n.Send(ctx, cluster.Any(), reindex{}, jobs.Coalesce()), http.StatusBadRequest, "jobs.Start"},
			{awaited, http.StatusInternalServerError, "ID of a run"},
		} {
			if c.err == nil || cluster.HTTPStatus(c.err) != c.status || !strings.Contains(c.err.Error(), c.text) {
				t.Errorf("got %d %v, want %d and %q", cluster.HTTPStatus(c.err), c.err, c.status, c.text)
			}
		}
	})
}

// Nodes edit at random while workers crash. Whatever the interleaving, a run begins after each edit.
func TestEveryEditIsFollowedByARun(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		var edits atomic.Int64
		register := func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[reindex]) (int64, error) {
				seen := edits.Load()
				time.Sleep(time.Duration(rand.IntN(3)) * time.Millisecond)
				return seen, nil
			})
		}
		c := clustertest.New(t)
		c.Node("survivor", register)
		c.Node("victim", register)
		var editors sync.WaitGroup
		for _, n := range []*cluster.Node{c.Node("a", nil), c.Node("b", nil), c.Node("c", nil)} {
			editors.Go(func() {
				for range 60 {
					time.Sleep(time.Duration(rand.IntN(3)) * time.Millisecond)
					edit := edits.Add(1)
					if err := jobs.Start(t.Context(), n, "x", cluster.Any(), reindex{}, jobs.Coalesce()); err != nil {
						t.Error(err)
					}
					if seen, err := jobs.Result[int64](t.Context(), n, "x"); seen < edit {
						natstest.Violationf(t, "after edit %d, the latest run has seen edit %d (%v)", edit, seen, err)
					}
				}
			})
		}
		time.Sleep(50 * time.Millisecond)
		c.Kill("victim")
		editors.Wait()
	})
}
