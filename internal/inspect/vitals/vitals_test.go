package vitals

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/outcome"
)

func TestOnlyLastingErrorsAreASymptom(t *testing.T) {
	broken := errors.New("no responders")
	for name, tt := range map[string]struct {
		result func(second, n int) error // for the nth of 20 calls in each second of a minute
		want   bool
	}{
		"all fail":        {func(int, int) error { return broken }, true},
		"one in five":     {func(_, n int) error { return errorIf(n%5 == 0, broken) }, true},
		"one in twenty":   {func(_, n int) error { return errorIf(n == 0, broken) }, false},
		"an election":     {func(s, _ int) error { return errorIf(s >= 45, broken) }, false},
		"two elections":   {func(s, _ int) error { return errorIf(s >= 20 && s < 30 || s >= 50, broken) }, false},
		"it has ended":    {func(s, _ int) error { return errorIf(s < 40, broken) }, false},
		"duplicates":      {func(int, int) error { return outcome.ErrDuplicate }, false},
		"cancellations":   {func(int, int) error { return context.Canceled }, false},
		"refusals":        {func(int, int) error { return &outcome.HandlerError{Code: 404} }, false},
		"handlers' fault": {func(int, int) error { return &outcome.HandlerError{Code: 500} }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := NewCallers()
			for second := range 60 {
				for n := range 20 {
					c.Recorder(Operation{"call", "k"})(tt.result(second, n))
				}
				time.Sleep(time.Second) // The time is fake.
			}
			s := Judge(map[string]Report{"a": {Time: time.Now(), Callers: c.Report(time.Now())}}, time.Now())
			if got := len(s.FailingCallers) > 0; got != tt.want {
				t.Errorf("%s: got %+v", name, s.FailingCallers)
			}
		})
	}
}

func errorIf(is bool, err error) error {
	if is {
		return err
	}
	return nil
}

func TestSuccessAllocatesNothing(t *testing.T) {
	c := NewCallers()
	if n := testing.AllocsPerRun(100, func() { c.Recorder(Operation{"send", "k"})(nil) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// simulateNode returns the report of a node that has handled a message each second for 30 s.
func simulateNode(now time.Time, took time.Duration, failEvery int) Report {
	var m meter.Meter
	for i := range 30 {
		var r meter.Run
		at := now.Add(time.Duration(i-30) * time.Second)
		m.BeginRun(at, &r, false)
		m.EndRun(at, &r, took, meter.Attempt{Number: 1}, errorIf(failEvery > 0 && i%failEvery == 0, errors.New("no")))
	}
	return Report{Time: now, Runs: map[string]meter.Runs{"k": m.Runs(now)}}
}

func TestOneNodeDiffersOnlyFromHealthyPeers(t *testing.T) {
	now := time.Now()
	healthy := simulateNode(now, 20*time.Millisecond, 0)
	slow, failing := simulateNode(now, time.Second, 0), simulateNode(now, time.Millisecond, 1)
	both := healthy.Runs["k"]
	both.Recent.Times = both.Recent.Times.Plus(both.Recent.Times).Plus(slow.Runs["k"].Recent.Times)
	slowing := Report{Time: now, Runs: map[string]meter.Runs{"k": both}}
	for name, tt := range map[string]struct {
		reports []Report
		want    string
	}{
		"all are healthy":       {[]Report{healthy, healthy, healthy}, ""},
		"one is slow":           {[]Report{healthy, slow, healthy}, fmt.Sprint("1:", Latency)},
		"all are slow":          {[]Report{slow, slow, slow}, ""},
		"all are slowing down":  {[]Report{slowing, slow, slowing}, ""},
		"a bit slower":          {[]Report{simulateNode(now, time.Millisecond, 0), healthy}, ""},
		"one fails half":        {[]Report{simulateNode(now, time.Millisecond, 2), healthy}, fmt.Sprint("0:", HandlerErrors)},
		"one fails quickly":     {[]Report{slow, failing}, fmt.Sprint("1:", HandlerErrors)},
		"all fail":              {[]Report{failing, failing}, ""},
		"one clock is ahead":    {[]Report{healthy, healthy, {Time: now.Add(time.Minute)}}, fmt.Sprint("2:", Clock)},
		"one of two is behind":  {[]Report{{Time: now.Add(-time.Minute)}, healthy}, fmt.Sprint("0:", Clock)},
		"a lone node's clock":   {[]Report{{Time: now.Add(time.Minute)}}, fmt.Sprint("0:", Clock)},
		"only the server's off": {[]Report{{Time: now.Add(time.Minute)}, {Time: now.Add(time.Minute)}}, ""},
	} {
		reports := map[string]Report{}
		for i, r := range tt.reports {
			reports[fmt.Sprint(i)] = r
		}
		var got []string
		for _, d := range Judge(reports, now).Differences {
			got = append(got, fmt.Sprint(d.Node, ":", d.Aspect))
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
