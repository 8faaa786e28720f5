package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// Export is a job that fails the first time it is queued if Broken is set.
type Export struct {
	Customer string
	Broken   bool
}

// Kind implements cluster.Message.
func (Export) Kind() string { return "report.export" }

// Refund is a workflow that fails once, starts a child and waits for an approval.
type Refund struct{ Cents int }

// Kind implements cluster.Message.
func (Refund) Kind() string { return "order.refund" }

// Webhook is limited to one delivery per hour and lane.
type Webhook struct{ URL string }

// Kind implements cluster.Message.
func (Webhook) Kind() string { return "webhook.deliver" }

// Sync always fails, and so blocks its key.
type Sync struct{ Account string }

// Kind implements cluster.Message.
func (Sync) Kind() string { return "account.sync" }

// Newsletter is paused, so that its messages stay queued.
type Newsletter struct{ To string }

// Kind implements cluster.Message.
func (Newsletter) Kind() string { return "newsletter.send" }

// Paid is an event for two consumer groups.
type Paid struct{ Order int }

// Kind implements cluster.Message.
func (Paid) Kind() string { return "order.paid" }

// handleBackOffice registers the handlers for the work that seedBackOffice creates.
func handleBackOffice(n *cluster.Node) {
	var failed sync.Map
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[Export]) (map[string]any, error) {
		if _, again := failed.LoadOrStore(m.ID, true); m.Body.Broken && !again {
			return nil, cluster.Permanent(errors.New("the bucket of " + m.Body.Customer + " is read-only"))
		}
		return map[string]any{"rows": 1204}, nil
	})
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[Refund]) (int64, error) { return runRefund(ctx, n, m) })
	cluster.Handle(n, func(context.Context, *cluster.Msg[Webhook]) error { return nil }, cluster.RateLimit(50, time.Second),
		cluster.PerLane(func(lane string) cluster.LaneLimit {
			return cluster.LaneLimit{Concurrency: 2, Rate: 1, Per: time.Hour, Paused: lane == "org-unpaid"}
		}))
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[Sync]) error {
		return cluster.RetryAfter(time.Hour, errors.New("the CRM does not know "+m.Body.Account))
	})
	cluster.Handle(n, func(context.Context, *cluster.Msg[Newsletter]) error { return nil })
	for _, group := range []string{"billing", "analytics"} {
		cluster.Subscribe(n, group, func(context.Context, *cluster.Msg[Paid]) error { return nil })
	}
}

func runRefund(ctx context.Context, n *cluster.Node, m *cluster.Msg[Refund]) (approver int64, err error) {
	if _, err := jobs.Step(ctx, "check order", func(context.Context) (bool, error) { return true, nil }); err != nil {
		return 0, err
	}
	if _, err := jobs.Step(ctx, "reserve funds", func(context.Context) (bool, error) {
		if m.Attempt == 1 {
			return false, errors.New("the bank answered 502")
		}
		return true, nil
	}); err != nil {
		return 0, err
	}
	child := m.ID + "-statement"
	err = jobs.Start(ctx, n, child, cluster.Any(), Export{})
	if err == nil {
		err = jobs.AwaitJobs(ctx, child)
	}
	if err != nil {
		return 0, err
	}
	return jobs.AwaitSignal[int64](ctx, "approval", 72*time.Hour)
}

// seedBackOffice creates jobs in several states, a backlog in lanes and behind failing keys, a paused
// newsletter, and a consumer group that lags.
func seedBackOffice(ctx context.Context, n *cluster.Node) error {
	errs := []error{n.PauseKind(ctx, "analytics.on.order.paid"), n.PauseKind(ctx, Newsletter{}.Kind())}
	for i := range 60 {
		customer := fmt.Sprint(15 + i%5)
		mail := Newsletter{fmt.Sprintf("reader-%d@example.com", i)}
		errs = append(errs,
			jobs.Start(ctx, n, fmt.Sprint("export-", i), cluster.Any(), Export{customer, i > 50 && i%5 == 2 || i == 58},
				jobs.Label("customer", customer)),
			n.Send(ctx, cluster.Lane(fmt.Sprint("org-", i*i%7)), Webhook{"https://example.com/hook"}),
			n.Send(ctx, cluster.Any(), mail, cluster.Header("Campaign", []string{"spring", "spring", "welcome"}[i%3])),
			n.Publish(ctx, Paid{i}))
	}
	line := strings.ReplaceAll(hostileText, "\n", "") // IDs, keys and lanes cannot have line breaks
	for _, account := range []string{"account-7", "account-7", "account-7", line} {
		errs = append(errs, n.Send(ctx, cluster.Key(account), Sync{account}))
	}
	return errors.Join(append(errs,
		n.Send(ctx, cluster.Lane(line), Webhook{hostileText}), n.Send(ctx, cluster.Lane(line), Webhook{hostileText}),
		jobs.Start(ctx, n, "../?"+line, cluster.Key("k"), Export{hostileText, true}, jobs.Label("note", line)),
		jobs.Start(ctx, n, "export-tonight", cluster.Any(), Export{}, cluster.After(8*time.Hour)),
		jobs.Start(ctx, n, "refund-1042", cluster.Any(), Refund{12900}, jobs.Label("customer", "17")))...)
}
