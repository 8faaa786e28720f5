package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/wire"
)

// A relay repeats a row if it has crashed before deleting it, or if a second relay has read it too. As in outbox_test.go, the
// rows stay in memory. Each reminder has an outbox of its own.

var repeatedRowRules = []rule{
	{
		"repeated-row-wins", stateSource,
		"A row that is sent again neither replaces a newer delayed message nor revives one that was canceled.",
		(*checker).checkRepeatedRows,
	},
}

type reminder struct {
	ID    string
	IsNew bool
}

func (reminder) Kind() string { return "reminder.plain" }

// repeatedRow is a reminder whose row has been sent again after it was displaced.
type repeatedRow struct {
	id, how          string
	begin, displaced duration
}

func (w *world) registerReminders(p *process) {
	cluster.Handle(p.node, func(_ context.Context, m *cluster.Msg[reminder]) error {
		logf("%s: gets the reminder %+v", p.id, m.Body)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.reminders = append(w.reminders, m.Body)
		return nil
	})
}

func (w *world) repeatRow(ctx context.Context, p *process, op program.Op) {
	r := repeatedRow{id: "reminder-" + op.ID, how: op.Name, begin: now()}
	old, err := packReminder(ctx, p.node, reminder{ID: r.id}, packedDelay)
	if err != nil || !w.relayPage(op, old) || !w.displaceReminder(ctx, p, op, r.id) {
		return
	}
	r.displaced = now()

	sleep(op.For)
	if !w.relayPage(op, old) {
		return
	}
	sleep(packedDelay + second) // Whichever reminder is left falls due.

	w.mu.Lock()
	defer w.mu.Unlock()
	w.repeatedRows = append(w.repeatedRows, r)
}

// displaceReminder reports whether it has certainly replaced or canceled the reminder.
func (w *world) displaceReminder(ctx context.Context, p *process, op program.Op, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	successor, delay := reminder{id, true}, op.For+packedDelay

	switch op.Name {
	case program.Canceled:
		return w.recordCall(p, &call{Op: op}, func() error { return p.node.Cancel(ctx, id) }) == nil
	case program.MovedBySend:
		return w.recordCall(p, &call{Op: op}, func() error {
			return p.node.Send(ctx, cluster.Any(), successor, cluster.ID(id), cluster.After(delay.Std()))
		}) == nil
	case program.MovedAndFired:
		delay = 100 * millisecond
	}
	page, err := packReminder(ctx, p.node, successor, delay)
	return err == nil && w.relayPage(op, page)
}

// packReminder returns a page with the row of a reminder.
func packReminder(ctx context.Context, n *cluster.Node, m reminder, delay duration) ([]*packedjob.Row, error) {
	packed, err := n.Pack(ctx, cluster.Any(), m, cluster.ID(m.ID), cluster.After(delay.Std()))
	if err != nil {
		return nil, err
	}

	row := wire.Row{Outbox: m.ID, ID: 1, Time: clock.Of(n.Conn()).Now()}
	if m.IsNew {
		row.ID = 2
	}
	return []*packedjob.Row{{Row: row, Subject: packed[0].Subject, Data: packed[0].Data}}, nil
}

func (k *checker) checkRepeatedRows() {
	for _, r := range k.repeatedRows {
		spec := program.Spec{ID: r.id, Kind: reminder{}.Kind()}
		mayHaveFired := r.displaced-r.begin > packedDelay-2*second
		if mayHaveFired || k.mayBeWithdrawn(spec, r.begin, forever) || k.mayLackReceipt(r) {
			continue
		}

		hasOld := slices.Contains(k.reminders, reminder{r.id, false})
		hasNew := slices.Contains(k.reminders, reminder{r.id, true}) || k.countDeadLetters(spec.Kind, r.id) > 0
		if k.finds(hasOld || hasNew != (r.how != program.Canceled)) {
			k.fail("%s was displaced at %v (%s), but the old reminder has run: %v, and the new one: %v",
				r.id, r.displaced, r.how, hasOld, hasNew)
		}
	}
}

// mayLackReceipt reports whether NATS may have had no storage for the receipt of a cancellation, which then proceeds without.
func (k *checker) mayLackReceipt(r repeatedRow) bool {
	isFull := func(w window) bool { return w.verb == program.FillAccount || w.verb == program.FillServer }
	return r.how == program.Canceled && slices.ContainsFunc(k.findWindows(delay, onlyNATS, r.begin, r.displaced), isFull)
}
