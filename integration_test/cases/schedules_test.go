package cases_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

type tenantDigest struct{ Text string }

func (tenantDigest) Kind() string { return "digest" }

func countDigests(runs *atomic.Int32) func(*cluster.Node) {
	return func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[tenantDigest]) error {
			runs.Add(1)
			return nil
		})
	}
}

func listSchedules(t *testing.T, n *cluster.Node) []cluster.Schedule {
	t.Helper()
	all, err := n.Schedules(t.Context())
	check(t, err)
	return all
}

func TestScheduleNameIsAnyText(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		var runs atomic.Int32
		c, ctx := clustertest.New(t), t.Context()
		n := c.Node("a", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[tenantDigest]) (int32, error) { return runs.Add(1), nil })
		})
		names := []string{"acme", "acme.next", "acme=2Enext", "tenant:17", "*", ">", " a/b\r\n", "München", strings.Repeat(":", 85)}
		slices.Sort(names)
		for _, name := range names {
			check(t, n.Schedule(ctx, name, "@every 10s", tenantDigest{}, cluster.SkipIfBusy(), cluster.RunOnStart()))
		}
		time.Sleep(15 * time.Second) // The server fires once.
		c.Settle()
		if got := int(runs.Load()); got != 2*len(names) {
			t.Errorf("got %d runs, want %d", got, 2*len(names))
		}

		for i, name := range names {
			check(t, n.PauseSchedule(ctx, name))
			all := listSchedules(t, n)
			if s := all[0]; len(all) != len(names)-i || s.Name != name || !s.Paused || s.Finished.IsZero() {
				t.Fatalf("got %+v, want %q, the first of them paused and finished", all, names[i:])
			}
			check(t, n.ResumeSchedule(ctx, name), n.TriggerSchedule(ctx, name), n.Unschedule(ctx, name))
		}
		if err := n.Schedule(ctx, strings.Repeat(":", 86), "@daily", tenantDigest{}); cluster.HTTPStatus(err) != 400 {
			t.Errorf("a name that is too long returns %v, want the status 400", err)
		}
	})
}

func TestSchedulePauseOutlastsDeploys(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		var runs atomic.Int32
		c, ctx := clustertest.New(t), t.Context()
		expectRuns := func(after time.Duration, want int32) {
			t.Helper()
			time.Sleep(after) // The server fires.
			c.Settle()
			if got := runs.Swap(0); got != want {
				t.Fatalf("got %d runs, want %d", got, want)
			}
		}
		a := c.Node("a", countDigests(&runs))
		check(t, a.Schedule(ctx, "digest", "@every 10s", tenantDigest{"v1"}))
		expectRuns(15*time.Second, 1)
		last := listSchedules(t, a)[0].Last

		check(t, a.PauseSchedule(ctx, "digest"), a.PauseSchedule(ctx, "digest"), a.Leave(ctx))
		time.Sleep(time.Minute) // Ticks pile up without a node.
		b := c.Node("b", countDigests(&runs))
		declare := func() error { return b.Schedule(ctx, "digest", "@every 20s", tenantDigest{"v2"}, cluster.RunOnStart()) }
		check(t, declare())
		expectRuns(70*time.Second, 0)
		if s := listSchedules(t, b)[0]; !s.Paused || !s.Next.IsZero() || !s.Last.Equal(last) {
			t.Errorf("got %+v, want a pause, no next tick, and the last run at %v", s, last)
		}

		const once = "@at 2100-01-01T00:00:00Z"
		check(t, b.Schedule(ctx, "once", once, tenantDigest{}))
		for i, err := range []error{b.PauseSchedule(ctx, "once"), b.Schedule(ctx, "digest", once, tenantDigest{})} {
			if !errors.Is(err, cluster.ErrSchedule) {
				t.Errorf("way %d to a paused @at schedule returns %v, want ErrSchedule", i, err)
			}
		}

		check(t, b.ResumeSchedule(ctx, "digest"))
		check(t, declare()) // A skipped tick does not count as a recent run.
		expectRuns(0, 1)
		expectRuns(25*time.Second, 1)

		check(t, b.PauseSchedule(ctx, "digest"), b.TriggerSchedule(ctx, "digest"))
		expectRuns(25*time.Second, 1)
		check(t, b.Unschedule(ctx, "digest"))
		if err := b.ResumeSchedule(ctx, "digest"); !errors.Is(err, cluster.ErrNoSchedule) {
			t.Errorf("ResumeSchedule() = %v, want ErrNoSchedule", err)
		}
		check(t, declare())
		expectRuns(25*time.Second, 2)
		if dead := c.DeadLetters(); len(dead) > 0 {
			t.Errorf("got the dead letters %+v, want none", dead)
		}
	})
}

func TestReplacingAnotherNodesDeclarationWarns(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		var log natstest.Transcript
		c := clustertest.New(t)
		cfg := cluster.Config{Log: log.WarnLogger()}
		stable := c.Join(cfg, countDigests(new(atomic.Int32)))
		canary := c.Join(cfg, nil)
		declare := func(n *cluster.Node, spec, warning string) {
			t.Helper()
			before := log.String()
			check(t, n.Schedule(t.Context(), "billing", spec, tenantDigest{}))
			got := strings.TrimPrefix(log.String(), before)
			if !strings.Contains(got, warning) || (got == "") != (warning == "") {
				t.Errorf("declaring %q logs %q, want %q", spec, got, warning)
			}
		}

		declare(stable, "@daily", "")
		declare(canary, "@daily", "")
		declare(canary, "@hourly", "previous=@daily declared_by="+stable.ID())
		declare(canary, "@weekly", "")
		time.Sleep(time.Minute) // The nodes no longer count as starting.
		declare(stable, "@daily", "")
	})
}

func TestSpecOfAnotherSchedulerIsRefused(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var log natstest.Transcript
		n := clustertest.New(t).Join(cluster.Config{Log: log.WarnLogger()}, countDigests(new(atomic.Int32)))
		for name, c := range map[string]struct{ spec, stored, fix string }{
			"aws":   {"0 12 * * ? *", "0 12 * * ? *", "0 12 * * *"},
			"linux": {"0 16 */2 * 6", "0 0 16 */2 * 6", "0 16 1-31/2 * 6"},
		} {
			declare := func(spec string) error { return n.Schedule(t.Context(), name, spec, tenantDigest{}) }
			expectRefusal := func(when string) {
				t.Helper()
				if err := declare(c.spec); !errors.Is(err, cluster.ErrSchedule) || !strings.Contains(err.Error(), `"`+c.fix+`"`) {
					t.Errorf("%s, Schedule(%q) = %v, want ErrSchedule with %q", when, c.spec, err, c.fix)
				}
			}
			expectRefusal("for a new schedule")
			check(t, declare(c.fix))
			expectRefusal("over another spec")

			// An earlier release has accepted the spec.
			js, err := jetstream.New(n.Conn())
			check(t, err)
			subject := wire.Cluster(n.Cluster()).ScheduleSubject(name)
			streamName, err := js.StreamNameBySubject(t.Context(), subject)
			check(t, err)
			stream, err := js.Stream(t.Context(), streamName)
			check(t, err)
			m, err := stream.GetLastMsgForSubject(t.Context(), subject)
			check(t, err)
			m.Header.Set(wire.HeaderSchedule, c.stored)
			m.Header.Set(wire.HeaderDelay, c.stored)
			m.Header.Del(jetstream.ExpectedLastSubjSeqHeader)
			_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: subject, Header: m.Header, Data: m.Data})
			check(t, err)

			check(t, declare(c.spec))
			check(t, n.Schedule(t.Context(), name, c.spec, tenantDigest{}, cluster.SkipIfBusy()))
		}
		if log.String() != "" {
			t.Errorf("the node logs %q, want nothing", &log)
		}
	})
}

func TestLongScheduleNameIsAnInvalidSchedule(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := clustertest.New(t).Join(cluster.Config{}, nil)
		if err := n.Schedule(t.Context(), strings.Repeat("日", 30), "@daily", tenantDigest{}); !errors.Is(err, cluster.ErrSchedule) {
			t.Errorf("Schedule() = %v, want ErrSchedule", err)
		}
	})
}

func TestManySchedulesAreReadInBatches(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		const tenants = 600
		c, ctx := clustertest.New(t), t.Context()
		worker := c.Node("worker", countDigests(new(atomic.Int32)))
		for i := range tenants {
			check(t, worker.Schedule(ctx, fmt.Sprint("tenant:", i), "@every 2m", tenantDigest{}))
		}
		time.Sleep(3 * time.Minute) // Each schedule has a record of a tick.
		admin := c.Node("admin", nil)
		c.SetLatency(10 * time.Millisecond)
		countFindings := func() map[string]int {
			s, err := dashboard.Inspect(admin).State(ctx)
			check(t, err)
			s.Complete(0)
			if shown := fmt.Sprint(s.Findings); strings.Contains(shown, "tenant:") {
				t.Errorf("the findings for any viewer name a schedule: %s", shown)
			}

			s.RevealCustomerData()
			counts := map[string]int{}
			for _, f := range s.Findings {
				counts[f.Code]++
			}
			return counts
		}

		began := time.Now()
		all := listSchedules(t, admin)
		check(t, admin.Schedule(ctx, "tenant:0", "@every 2m", tenantDigest{})) // A node's first declaration reads all schedules.
		if took := time.Since(began); len(all) != tenants || all[0].Last.IsZero() || took > time.Second {
			t.Errorf("got %d schedules such as %+v in %v, want %d with a last run within 1s", len(all), all[0], took, tenants)
		}
		if got := countFindings(); len(got) > 0 {
			t.Errorf("got the findings %v, want none", got)
		}

		check(t, worker.Leave(ctx))
		time.Sleep(2 * time.Minute) // All schedules are overdue.
		if got := countFindings(); got["schedule_stopped"] != 21 || got["timed_out"] > 0 {
			t.Errorf("got the findings %v, want 20 stopped schedules and a summary, and no timeout", got)
		}
	})
}
