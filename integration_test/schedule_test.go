package integration_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// Every node declares the same schedule again and again. Each time, one of them handles the message.
func TestSchedule(t *testing.T) {
	w := newWorld(t)
	type tick struct{ id, text string }
	got := make(chan tick, 100)
	var all []*cluster.Node
	for i := range 3 {
		all = append(all, w.join(t, fmt.Sprint("n", i), func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
				got <- tick{m.ID, m.Body.Text}
				return nil
			})
		}))
	}
	declare := func(text, spec string) {
		t.Helper()
		for _, n := range all {
			if err := n.Schedule(bounded(t), "test", spec, note{text}); err != nil {
				t.Fatal(err)
			}
		}
	}
	ids, begin := map[string]bool{}, time.Now()
	declare("each second", "* * * * * *")
	for range 3 {
		one := receive(t, got, "a message")
		if ids[one.id] || one.text != "each second" {
			t.Errorf("%+v after %v", one, ids)
		}
		ids[one.id] = true
		declare("each second", "* * * * * *")
	}
	if took := time.Since(begin); took < 2*time.Second {
		t.Errorf("three messages in %v", took)
	}

	// An interval does not begin anew when it is declared again.
	declare("interval", "@every 1s")
	for deadline := time.After(20 * time.Second); ; {
		declare("interval", "@every 1s")
		select {
		case one := <-got:
			if one.text != "interval" {
				continue
			}
		case <-deadline:
			t.Fatal("the interval never ends")
		default:
			continue
		}
		break
	}

	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	if err := all[0].Schedule(bounded(t), "nightly", "0 0 3 * * *", note{"night"}, cluster.In(berlin)); err != nil {
		t.Fatal(err)
	}
	list, err := all[1].Schedules(bounded(t))
	if err != nil || len(list) != 2 || list[0].Name != "nightly" || list[0].Zone != "Europe/Berlin" || list[0].Spec != "0 0 3 * * *" ||
		list[0].Message.Name != "test.note" || string(list[0].Message.Data) != `{"Text":"night"}` || list[1].Name != "test" {
		t.Errorf("%+v, %v", list, err)
	}
	// Without its zone, it is another schedule.
	if err := all[0].Schedule(bounded(t), "nightly", "0 0 3 * * *", note{"night"}); err != nil {
		t.Fatal(err)
	}
	if list, err := all[1].Schedules(bounded(t)); err != nil || len(list) != 2 || list[0].Zone != "" {
		t.Errorf("%+v, %v", list, err)
	}
	for _, name := range []string{"test", "nightly"} {
		if err := all[2].Unschedule(bounded(t), name); err != nil {
			t.Error(err)
		}
	}
	if err := all[2].Unschedule(bounded(t), "test"); !errors.Is(err, cluster.ErrNoSchedule) {
		t.Error(err)
	}
}

// The new times of a schedule count at once, also if some of them are old ones.
func TestChangedSchedule(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		sent := make(chan time.Time, 100)
		n := clustertest.New(t).Join(cluster.Config{Node: "n"}, func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
				sent <- m.Sent
				return nil
			})
		})
		if err := n.Schedule(bounded(t), "test", "*/2 * * * * *", note{}); err != nil {
			t.Fatal(err)
		}
		last := receive(t, sent, "the first one") // the next one would be due after two seconds
		if err := n.Schedule(bounded(t), "test", "* * * * * *", note{}); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			now := receive(t, sent, "the next one")
			if d := now.Sub(last).Round(time.Second); d != time.Second {
				t.Errorf("%v passed between two messages", d)
			}
			last = now
		}
	})
}

// A schedule runs at the time that its author means, in all ways to write it. Fake time begins on a Saturday, at
// midnight in UTC.
func TestTimesOfSchedules(t *testing.T) {
	natstest.Heavy(t)
	zone := func(name string) *time.Location {
		z, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		return z
	}
	parsed, err := time.Parse(time.RFC3339, "2026-12-24T03:00:00+08:00")
	if err != nil {
		t.Fatal(err)
	}
	cases := map[string]struct {
		spec  string
		zone  *time.Location
		after time.Duration
	}{
		"minutes-first":  {"5 * * * *", time.UTC, 5 * time.Minute},
		"seconds-first":  {"30 5 * * * *", time.UTC, 5*time.Minute + 30*time.Second},
		"from-a-file":    {"\"7 1 * * *\"\r\n", zone("Europe/Berlin"), 7 * time.Minute},
		"parsed":         {"8 8 * * *", parsed.Location(), 8 * time.Minute},
		"fixed":          {"9 19 * DEC FRI", time.FixedZone("", -5*60*60), 9 * time.Minute},
		"a-wrong-name":   {"9 1 * * *", time.FixedZone("UTC", 60*60), 9 * time.Minute},
		"a-name-in-tzdb": {"10 16 * * *", zone("Etc/GMT+8"), 10 * time.Minute},
		"over-the-end":   {"11 22-2 * * fri-sun", time.UTC, 11 * time.Minute},
		"sunday-is-7":    {"12 * * * 6-7", time.FixedZone("utc", 0), 12 * time.Minute},
		"zone-inside":    {"CRON_TZ=Asia/Tokyo 13 9 * * *", time.UTC, 13 * time.Minute},
		"a-word":         {"@HOURLY", zone("Asia/Kathmandu"), 15 * time.Minute},
		"an-interval":    {"@every 90s", zone("Europe/Berlin"), 90 * time.Second},
	}
	natstest.Bubble(t, func(t *testing.T) {
		sent := make(chan string, 1000)
		begin := time.Now()
		n := clustertest.New(t).Join(cluster.Config{Node: "n"}, func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
				sent <- fmt.Sprint(m.Body.Text, " after ", m.Sent.Sub(begin).Truncate(time.Second))
				return nil
			})
		})
		for name, c := range cases {
			if err := n.Schedule(t.Context(), name, c.spec, note{name}, cluster.In(c.zone)); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(16 * time.Minute)
		first := map[string]string{}
		for range len(sent) {
			s := <-sent
			name, _, _ := strings.Cut(s, " ")
			first[name] = cmp.Or(first[name], s)
		}
		for name, c := range cases {
			if want := fmt.Sprint(name, " after ", c.after); first[name] != want {
				t.Errorf("%q, want %q", first[name], want)
			}
		}
	})
}

// An error says what is wrong with a schedule, and names it.
func TestScheduleErrors(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", notes(make(chan received, 10)))
	for _, c := range []struct {
		spec string
		zone *time.Location
		m    cluster.Message
		want error
		text string
	}{
		{"", time.UTC, note{}, cluster.ErrSchedule, "nightly"},
		{"tomorrow", time.UTC, note{}, cluster.ErrSchedule, "tomorrow"},
		{"0 25 * * *", time.UTC, note{}, cluster.ErrSchedule, `the hour is "25"`},
		{"0 3 30 2 *", time.UTC, note{}, cluster.ErrSchedule, "no date matches"},
		{"@every 1500ms", time.UTC, note{}, cluster.ErrSchedule, "whole seconds"},
		{"@daily", time.UTC, echo{}, cluster.ErrNoHandler, ""},
		{"@daily", time.FixedZone("nowhere", 0), note{}, cluster.ErrSchedule, "nowhere"},
		{"@daily", time.FixedZone("", 5*60*60+30*60), note{}, cluster.ErrSchedule, "+05:30"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), limit/4)
		defer cancel()
		if err := n.Schedule(ctx, "nightly", c.spec, c.m, cluster.In(c.zone)); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if err := n.Schedule(bounded(t), "", "@daily", note{}); err == nil {
		t.Error("it takes any name")
	}
}

// In the whole cluster, only so many run at the same time. Those that fail and wait do not count.
func TestClusterLimit(t *testing.T) {
	const limit, jobs = 2, 30
	w := newWorld(t)
	var runs, most, done, early atomic.Int32
	var retries atomic.Bool
	var nodes []*cluster.Node
	for i := range 3 {
		nodes = append(nodes, w.join(t, fmt.Sprint("n", i), func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
				now := runs.Add(1)
				defer runs.Add(-1)
				for was := most.Load(); now > was && !most.CompareAndSwap(was, now); {
					was = most.Load()
				}
				time.Sleep(10 * time.Millisecond) // the work
				if len(m.Body.Text) == 1 && m.Attempt == 1 {
					return errors.New("it fails once")
				}
				if done.Add(1); m.Attempt > 1 {
					retries.Store(true)
				} else if !retries.Load() {
					early.Add(1)
				}
				return nil
			}, cluster.ClusterLimit(limit), cluster.Retry(cluster.RetryPolicy{Min: 2 * time.Second}))
		}))
	}
	for i := range jobs {
		if err := nodes[i%3].Send(bounded(t), cluster.Any(), note{fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
	}
	natstest.Eventually(t, "all are handled", func() bool { return done.Load() == jobs })
	if n := early.Load(); n != jobs-10 {
		t.Errorf("%d of the others ran before the first one that failed, not %d", n, jobs-10)
	}
	if n := most.Load(); n != limit {
		t.Errorf("%d ran at the same time, not %d", n, limit)
	}
}
