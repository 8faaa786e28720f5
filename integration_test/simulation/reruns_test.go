package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

var rerunRules = []rule{
	{
		"wrong-job-replaced", "jobs.md#coalescing-and-unique-jobs",
		"ReplaceFailed replaces a job that has failed or was canceled, and no successful one.",
		(*checker).checkReplacements,
	},
	{
		"replacement-lost", jobsSource,
		"If Start returns nil, the job runs until it is done, has failed or is canceled.",
		(*checker).checkReplacementsRun,
	},
	{
		"replacement-overlaps", jobsSource,
		"The next run of an ID waits until the handler of the last one has returned and its undos have run.",
		func(k *checker) { k.checkOverlapsByID(k.invoices) },
	},
	{
		"input-not-kept", "limits.md#jobs",
		"The job of an InputKeeper has its input for as long as it exists.",
		(*checker).checkKeptInputs,
	},
	{
		"startup-tick", "messaging.md#run-a-cron-job-once-per-cluster",
		"Declaring a schedule with RunOnStart sends a tick, unless one was sent in the last minute.",
		(*checker).checkStartupTicks,
	},
}

// invoice is a job that usually fails, and whose input is too large for its record.
type invoice struct {
	Op   program.Op
	Text string
}

type startupTick struct{ Schedule string }

func (invoice) Kind() string     { return "invoice" }
func (invoice) KeepInput()       {}
func (startupTick) Kind() string { return "startup" }

func isInvoice(id string) bool { return strings.HasPrefix(id, "invoice-") }

func withName(name string) filter { return func(c *call) bool { return c.Name == name } }

func (w *world) registerReruns(p *process) {
	if w.Does(program.Replace) {
		jobs.Handle(p.node, func(ctx context.Context, m *cluster.Msg[invoice]) (bool, error) {
			return true, w.runInvoice(ctx, p, m.Body.Op)
		})
	}
	if w.Does(program.RunOnStart) {
		cluster.Handle(p.node, func(_ context.Context, m *cluster.Msg[startupTick]) error {
			r := &run{process: p, messageID: m.ID, handler: m.Body.Kind(), sent: sinceEpoch(m.Sent)}
			w.beginRerun(&w.startups, r, m.Body.Schedule)
			w.endRun(r, done)
			return nil
		})
	}
}

func (w *world) beginRerun(list *[]*run, r *run, id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.ID = id
	r.begin = w.stampLocked()
	r.end = never
	*list = append(*list, r)
	logf("%s: runs %s for %s", r.process.id, r.messageID, id)
}

func (w *world) runInvoice(ctx context.Context, p *process, op program.Op) error {
	perform := func(ctx context.Context) error {
		r := &run{process: p, messageID: op.Name, handler: invoice{}.Kind()}
		w.beginRerun(&w.invoices, r, op.ID)
		err := work(ctx, op.For)
		cleanUp(ctx)
		w.endRun(r, outcome(fmt.Sprint(err)))
		return err
	}
	if op.Value == program.InvoiceIsUndone {
		jobs.Undo(ctx, "void", perform)
	}
	switch err := jobs.Do(ctx, "send", perform); {
	case err != nil, op.Value == program.InvoiceSucceeds:
		return err
	case op.Value == program.InvoiceDies:
		return cluster.Permanent(errors.New("the printer is broken"))
	}
	return &cluster.HandlerError{Code: 409, Message: "the address is wrong"}
}

// replaceInvoice first looks at the job that has the ID. It returns nil only if it has created another one.
func replaceInvoice(ctx context.Context, n *cluster.Node, c *call) error {
	c.job, _ = jobs.Get(ctx, n, c.Name) // After an error, the rules know nothing about the old job.
	if _, err := jobs.Input[invoice](ctx, n, c.Name); errors.Is(err, jobs.ErrNoInput) {
		return err
	}
	var target program.Spec
	if c.Name == program.InvoiceKey {
		target.Key = c.Name
	}
	m := invoice{c.Op, strings.Repeat("x", 5000)}
	return jobs.Start(ctx, n, c.Name, chooseTarget(target), m, jobs.ReplaceFailed(), jobs.FailIfExists())
}

func (k *checker) hasInvoiceDied(id string) bool {
	return k.mayHappen(0, forever, is(program.Replace), withName(id), func(c *call) bool { return c.Value == program.InvoiceDies })
}

func (k *checker) checkReplacements() {
	for _, c := range k.findCalls(is(program.Replace)) {
		mayHaveExpired := c.end.at > 24*hour || k.mayBeRemovedEarly(0, c.begin.at, c.end.at)
		if c.job.State == jobs.Done && !mayHaveExpired && k.finds(c.isOK()) {
			k.fail("%s was done, and is replaced at %v", c.Name, c.end)
		}
		hasRival := k.mayHappen(c.begin.at, c.end.at, is(program.Replace), withName(c.Name), func(other *call) bool { return other != c }) ||
			k.mayHappen(0, c.end.at, is(program.Replay), withKind(invoice{}.Kind()))
		isFree := c.job.State == jobs.Failed || c.job.State == jobs.Canceled
		if isFree && !hasRival && !k.touchesCall(c) && k.finds(errors.Is(c.err, cluster.ErrDuplicate)) {
			k.fail("%s was %s, and is not replaced at %v", c.Name, c.job.State, c.end)
		}
	}
}

func (k *checker) checkReplacementsRun() {
	for _, c := range k.findAccepted(is(program.Replace)) {
		if j, exists := k.final.jobs[c.Name]; exists && !j.State.Ended() {
			k.failAs("-stuck", "%s stays %s (error %q)", j.ID, j.State, j.Error)
		}
		hasRun := slices.ContainsFunc(k.invoices, func(r *run) bool { return r.ID == c.ID })
		mayBeCanceled := k.mayHappen(c.begin.at, forever, is(program.CancelInvoice), withName(c.Name))
		if !mayBeCanceled && k.finds(!hasRun) && !k.mayHaveCrashedOut(c.Name, forever) {
			k.fail("%s has started %s at %v, which never runs", c.ID, c.Name, c.end)
		}
	}
}

func (k *checker) checkKeptInputs() {
	for _, c := range k.findCalls(is(program.Replace)) {
		mayBeShrunk := k.mayBeRemovedEarly(0, 0, c.end.at)
		if c.job.State != "" && !mayBeShrunk && k.finds(errors.Is(c.err, jobs.ErrNoInput)) {
			k.fail("%s is %s at %v, and has no input", c.Name, c.job.State, c.end)
		}
	}
}

func (k *checker) checkStartupTicks() {
	for _, c := range k.findAccepted(is(program.RunOnStart)) {
		ticks := slices.DeleteFunc(slices.Clone(k.startups), func(r *run) bool { return r.ID != c.Name })
		// A call that was interrupted is completed by a later one, so the tick and its record can be far apart.
		mayBeInterrupted := func(other *call) bool {
			return !other.isOK() || other.Deadline > 0 || k.allows(delay, anyNode, other.begin.at, other.end.at+second)
		}
		isExact := len(k.findCalls(is(program.RunOnStart), withName(c.Name), mayBeInterrupted)) == 0
		margin := 2*second + 2*k.grace()
		isRecent := func(r *run) bool { return !isExact || r.begin.at >= c.begin.at-minute-margin }
		if k.finds(!slices.ContainsFunc(ticks, isRecent)) && !k.mayHaveCrashedOut(c.Name, forever) {
			k.failAs("-missed", "%s was declared at %v, and has no tick", c.Name, c.end)
		}
		for i, r := range ticks {
			isTwin := func(other *run) bool {
				return other.messageID != r.messageID && (r.sent-other.sent).Std().Abs() < (minute-margin).Std()
			}
			if isExact && k.finds(slices.ContainsFunc(ticks[:i], isTwin)) {
				k.failAs("-repeats", "%s has sent a second tick within a minute at %v", c.Name, r.sent)
			}
		}
	}
}
