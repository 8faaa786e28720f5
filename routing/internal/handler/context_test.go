package handler

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/internal/job/jobrun"
	"github.com/catga/catga-go/internal/outcome"
)

// runOnce returns the error of one run of a handler whose kind has a time limit of a minute.
func runOnce(t *testing.T, m Message, callerLimit time.Duration, handle func(context.Context) error) (result error) {
	t.Helper()
	r := New(Kind{Timeout: time.Minute, Handle: func(ctx context.Context, _ *Message) (Answer, error) { return Answer{}, handle(ctx) }})
	if err := r.AcquireSlot(t.Context(), Mail); err != nil {
		t.Fatal(err)
	}
	r.Run(t.Context(), Mail, &m, callerLimit, func(_ Answer, err error) { result = err })
	return result
}

func TestFailureAfterTheTimeLimitNamesIt(t *testing.T) {
	errBlamed := errors.New("no answer")
	for name, c := range map[string]struct {
		err         error
		callerLimit time.Duration
		isInTime    bool
		want        int
	}{
		"overdue":               {err: errBlamed, want: 1},
		"overdue call":          {err: errBlamed, callerLimit: time.Hour, want: 1},
		"in time":               {err: errBlamed, isInTime: true},
		"the caller's deadline": {err: errBlamed, callerLimit: time.Second},
		"snooze":                {err: &outcome.Snoozed{}},
		"rejection":             {err: &outcome.HandlerError{Code: 409}},
	} {
		synctest.Test(t, func(t *testing.T) {
			err := runOnce(t, Message{}, c.callerLimit, func(ctx context.Context) error {
				if !c.isInTime {
					<-ctx.Done()
				}
				return jobrun.RunOf(ctx).ExplainTimeout(c.err) // A job does this before it stores the error.
			})
			got := strings.Count(err.Error(), "time limit of 1m0s, so raise cluster.TimeLimit")
			if got != c.want || !errors.Is(err, c.err) {
				t.Errorf("%s: the error %q names the limit %d times, want %d and the handler's error", name, err, got, c.want)
			}
		})
	}
}

func TestCallerIdentifiesTheMessageAndItsDelivery(t *testing.T) {
	identify := func(m Message) (c *jobrun.Caller) {
		_ = runOnce(t, m, 0, func(ctx context.Context) error {
			c = jobrun.RunOf(ctx).Caller()
			return nil
		})
		return c
	}

	first := identify(Message{Kind: "k", ID: "1", Attempt: 1})
	retried := identify(Message{Kind: "k", ID: "1", Attempt: 2})
	if retried.Message != first.Message || retried.Delivery == first.Delivery {
		t.Errorf("a retry is %+v after %+v, want the same message and another delivery", retried, first)
	}

	for _, m := range []Message{
		{Kind: "l", ID: "1"},
		{Kind: "k", ID: "2"},
		{Kind: "k", ID: "1", Data: []byte("1")},
		{Kind: "k", ID: "1", Job: jobrun.Origin{Incarnation: "next"}},
	} {
		if identify(m).Message == first.Message {
			t.Errorf("%+v has the identity of another message", m)
		}
	}
	if call := identify(Message{Kind: "k"}); call != nil {
		t.Errorf("a call has the identity %+v, want none", call)
	}
}
