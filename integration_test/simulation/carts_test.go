package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

// A cart continues after every second value, and succeeds after the fifth or after an idle second. PushOrStart then begins
// another session of its ID.

var cartRules = []rule{
	{
		"cart-loses-value", jobsSource,
		"If PushOrStart returns nil, a run receives the value, unless the job is canceled and its timeline says so. " +
			"A failed job keeps its values for its retry.",
		(*checker).checkCartsReceive,
	},
	{
		"cart-repeats-value", jobsSource,
		"A value of PushOrStart is received once and in order.",
		(*checker).checkCartOrder,
	},
	{
		"continuation-differs", jobsSource,
		"A job that continues runs with its new input, and without its stored steps and waits.",
		(*checker).checkContinuations,
	},
	{
		"cart-overlaps", jobsSource,
		"The next run of an ID waits until the handler of the last one has returned.",
		(*checker).checkCartOverlaps,
	},
}

type cart struct {
	Session int
	Items   []string
}

type laneCart cart

func (cart) Kind() string     { return "cart.plain" }
func (laneCart) Kind() string { return "cart.lanes" }

func isCart(id string) bool { return strings.HasPrefix(id, "cart-") }

// receipt is the content of a cart right after a run has received a value.
type receipt struct {
	cart
	stamp
	id string
}

func (r receipt) item() string { return r.Items[len(r.Items)-1] }

func (w *world) registerCarts(p *process) {
	jobs.Handle(p.node, func(ctx context.Context, m *cluster.Msg[cart]) (bool, error) {
		return true, w.runCart(ctx, p, m.ID, m.Body)
	})
	jobs.Handle(p.node, func(ctx context.Context, m *cluster.Msg[laneCart]) (bool, error) {
		return true, w.runCart(ctx, p, m.ID, cart(m.Body))
	}, cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{} }))
}

func (w *world) runCart(ctx context.Context, p *process, id string, c cart) error {
	r := &run{process: p, messageID: id, handler: c.toMessage(id).Kind(), end: never, canceled: never}
	w.mu.Lock()
	r.begin = w.stampLocked()
	w.cartRuns = append(w.cartRuns, r)
	w.mu.Unlock()
	logf("%s: runs %s with %v", p.id, id, c)
	err := w.fillCart(ctx, p, id, c)
	cleanUp(ctx)
	w.endRun(r, outcome(fmt.Sprintf("%.60v", err)))
	return err
}

func (w *world) fillCart(ctx context.Context, p *process, id string, c cart) error {
	// The result is large enough to put the later continuations into pages.
	first, err := jobs.Step(ctx, "session", func(context.Context) (stepResult, error) {
		return stepResult{cmp.Or(c.Session, w.drawUnique()), strings.Repeat("x", len(c.Items)<<12)}, nil
	})
	if err != nil {
		return err
	}
	c.Session = first.Value
	for round := range 2 {
		var item string
		_, err := jobs.AwaitAny(ctx, fmt.Sprint(round), time.Second, jobs.OnPush("item", &item))
		if err == nil {
			c.Items = append(slices.Clip(c.Items), item)
			if isFirst := w.recordReceipt(p, id, c); isFirst && breaksCart(w.Program, item) {
				sleep(second) // Further values arrive, which the failed job has to keep.
				return cluster.Permanent(errors.New("the shelf is empty"))
			}
		}
		if errors.Is(err, jobs.ErrTimeout) || len(c.Items) == 5 { // Further values can arrive during this step.
			return jobs.Do(ctx, "close", func(ctx context.Context) error { return work(ctx, 500*millisecond) })
		}
		if err != nil {
			return err
		}
	}
	return jobs.Continue(ctx, c.toMessage(id))
}

func (c cart) toMessage(id string) cluster.Message {
	if id == program.CartLane {
		return laneCart(c)
	}
	return c
}

// recordReceipt reports whether no run has received the last value of c before.
func (w *world) recordReceipt(p *process, id string, c cart) (isFirst bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	latest := receipt{c, w.stampLocked(), id}
	isFirst = !slices.ContainsFunc(w.receipts, func(r receipt) bool { return r.item() == latest.item() })
	w.receipts = append(w.receipts, latest)
	logf("%s:   %s has %v", p.id, id, c)
	return isFirst
}

func breaksCart(p program.Program, item string) bool {
	return slices.ContainsFunc(p.Ops, func(op program.Op) bool { return op.ID == item && op.Fails })
}

func (k *checker) hasCartDied(id string) bool {
	return slices.ContainsFunc(k.receipts, func(r receipt) bool { return r.id == id && breaksCart(k.Program, r.item()) })
}

// pushToCart records each call on its own.
func (w *world) pushToCart(ctx context.Context, p *process, op program.Op) {
	to := chooseTarget(map[string]program.Spec{
		program.CartKey:     {Key: op.Name},
		program.CartLane:    {Lane: op.Name},
		program.CartMailbox: {To: nameMember(1)},
		program.CartChosen:  {To: program.Chosen, Zone: program.ZoneOf(1)},
	}[op.Name])
	push := func(options ...cluster.SendOption) {
		_ = w.recordCall(p, &call{Op: op}, func() error {
			return jobs.PushOrStart(ctx, p.node, op.Name, "item", op.ID, to, cart{}.toMessage(op.Name), options...)
		})
	}
	if !op.Unique {
		push()
		return
	}
	push(cluster.Unique(op.ID))
	sleep(op.For)
	push(cluster.Unique(op.ID))
}

// findReceipt returns the first receipt of a value.
func (k *checker) findReceipt(item string) (receipt, bool) {
	if i := slices.IndexFunc(k.receipts, func(r receipt) bool { return r.item() == item }); i >= 0 {
		return k.receipts[i], true
	}
	return receipt{}, false
}

func (k *checker) checkCartsReceive() {
	for _, c := range k.findAccepted(is(program.PushOrStart)) {
		j, exists := k.final.jobs[c.Name]
		if exists && !j.State.Ended() {
			k.failAs("-stuck", "%s stays %s (waits for %q, error %q)", j.ID, j.State, j.WaitsFor, j.Error)
		}
		if _, found := k.findReceipt(c.ID); !k.finds(!found) {
			continue
		}
		since := k.findCalls(is(program.PushOrStart), withID(c.ID))[0].begin.at
		if exists && k.mayBeRemovedEarly(since, since, k.final.end) { // It may have been shrunk, which drops its timeline.
			continue
		}
		mayBeCanceled := k.mayHappen(since, forever, is(program.CancelCart), func(cancel *call) bool { return cancel.Name == c.Name })
		// A crash or a cancellation can come between the checkpoint of a wait and its return.
		mayBeUnseen := k.allows(redelivery, anyMember, since, forever) || k.final.end > 24*hour
		_, dropped := countInTimeline(k.final.timelines[c.Name], "item")
		if j.State == jobs.Failed && (mayBeUnseen || k.hasCartDied(c.Name)) { // The value waits for a retry.
			continue
		}
		if !mayBeCanceled || dropped == 0 && !mayBeUnseen {
			k.fail("PushOrStart of %s to %s returned nil at %v, but no run has received it", c.ID, c.Name, c.end)
		}
	}
}

func (k *checker) checkCartOrder() {
	for _, r := range k.receipts {
		if first, _ := k.findReceipt(r.item()); k.finds(first.Session != r.Session || len(first.Items) != len(r.Items)) {
			k.fail("%s was received as %v at %v, and as %v at %v", r.item(), first.cart, first.stamp, r.cart, r.stamp)
		}
		sent := k.findCalls(is(program.PushOrStart), withID(r.item()))[0]
		for _, c := range k.findAccepted(is(program.PushOrStart), func(c *call) bool { return c.Name == r.id && c.end.before(sent.begin) }) {
			// The numbers of the sessions increase.
			earlier, _ := k.findReceipt(c.ID)
			if cmp.Or(cmp.Compare(earlier.Session, r.Session), cmp.Compare(len(earlier.Items), len(r.Items))) > 0 {
				k.failAs("-order", "%s was pushed before %s, which %s receives first at %v", c.ID, r.item(), r.id, r.stamp)
			}
		}
	}
}

func (k *checker) checkContinuations() {
	longest := map[int][]string{} // by session
	for _, r := range k.receipts {
		known := longest[r.Session]
		if k.finds(!isPrefix(r.Items, known) && !isPrefix(known, r.Items) || slices.Index(r.Items, r.item()) < len(r.Items)-1) {
			k.fail("%s had %v, and has %v at %v", r.id, known, r.Items, r.stamp)
		}
		if len(r.Items) > len(known) {
			longest[r.Session] = r.Items
		}
	}
}

func (k *checker) checkCartOverlaps() { k.checkOverlapsByID(k.cartRuns) }

func (k *checker) checkOverlapsByID(runs []*run) {
	for i, r := range runs {
		isRival := func(other *run) bool {
			isRunning := r.begin.before(other.end) && r.begin.at < min(other.process.died, r.process.died)
			return other.messageID == r.messageID && isRunning && !k.allows(overlap, scopeOf(other, r), other.begin.at, r.begin.at)
		}
		if k.finds(slices.ContainsFunc(runs[:i], isRival)) {
			k.fail("%s starts at %v while another handler of its ID runs", r.messageID, r.begin)
		}
	}
}
