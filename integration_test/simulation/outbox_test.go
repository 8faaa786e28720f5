package simulation

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/jobs"
)

// A database does not run in fake time, so the rows of an outbox stay in memory. The rest is the relay's own code.

var outboxRules = []rule{
	{
		"outbox-cancel-missed", stateSource,
		"A cancellation in an outbox cancels the job of an earlier start.",
		(*checker).checkRelayedCancels,
	},
	{
		"outbox-start-lost", stateSource,
		"The job of a later start runs, even if the cancellation is relayed again.",
		(*checker).checkRelayedStarts,
	},
}

const (
	packedPrefix = "packed-"
	// packedDelay keeps a job waiting until its rows have been relayed, unless a fault delays those.
	packedDelay = 15 * second
)

type packedJob struct{}

func (packedJob) Kind() string { return "packed.plain" }

func isPacked(id string) bool { return strings.HasPrefix(id, packedPrefix) }

// relayedJob is a job whose rows have all been sent twice.
type relayedJob struct {
	id, rows   string
	begin, end duration
}

func (w *world) registerPacked(p *process) {
	jobs.Handle(p.node, func(_ context.Context, m *cluster.Msg[packedJob]) (bool, error) {
		logf("%s: runs %s", p.id, m.ID)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.packedRuns = append(w.packedRuns, m.ID)
		return true, nil
	})
}

func (w *world) relayJob(ctx context.Context, p *process, op program.Op) {
	job := relayedJob{id: packedPrefix + op.ID, rows: op.Name, begin: now()}
	var options []cluster.SendOption
	if op.Name != program.StartAndCancel {
		options = append(options, cluster.After(packedDelay.Std()))
	}
	packed, err := jobs.Pack(ctx, p.node, job.id, cluster.Any(), packedJob{}, options...)
	if err != nil {
		return // The transaction is rolled back.
	}
	start := &packedjob.Row{Subject: packed.Subject, Data: packed.Data}
	cancel := &packedjob.Row{Subject: clusterName.CancelJobSubject(), Data: packedjob.PackCancel(job.id)}
	pages := map[string][][]*packedjob.Row{
		program.StartAndCancel:  {{start, cancel}, {start, cancel}},
		program.CancelAndStart:  {{cancel, start}, {cancel, start}},
		program.StartThenCancel: {{start}, {cancel}, {start, cancel}},
	}[op.Name]
	for _, page := range pages {
		if !w.relayPage(op, page) {
			return
		}
		sleep(op.For)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	job.end = now()
	w.relayed = append(w.relayed, job)
}

// relayPage retries the rows that fail for a few minutes, and reports whether it has sent all of them.
func (w *world) relayPage(op program.Op, rows []*packedjob.Row) bool {
	send := func(rows []*packedjob.Row) {
		packedjob.SendRows(rows, func(messages []cluster.Packed) ([]error, error) { return nil, w.sendPacked(op, messages) })
	}
	for deadline := now() + 5*minute; now() < deadline; sleep(second) {
		for _, r := range rows {
			r.Err = nil
		}
		packedjob.SendBySubject(packedjob.ApplyCancels(rows, send), send)
		rows = slices.DeleteFunc(slices.Clone(rows), func(r *packedjob.Row) bool { return r.Err == nil })
		if len(rows) == 0 {
			return true
		}
	}
	return false
}

func (w *world) sendPacked(op program.Op, messages []cluster.Packed) error {
	p := cmp.Or(w.findLive(op.Node), w.findLive(observer))
	if p == nil {
		return errCrashed
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return w.recordCall(p, &call{Op: op}, func() error { return jobs.SendPacked(ctx, p.node, messages) })
}

func (k *checker) checkRelayedCancels() {
	for _, r := range k.relayed {
		hasRun := slices.Contains(k.packedRuns, r.id)
		state := k.final.jobs[r.id].State
		// A job can run until its cancellation has been relayed.
		mayHaveEnded := r.end-r.begin > packedDelay-2*second && (hasRun || state == jobs.Failed)
		mayBeRemoved := state == "" && k.mayBeRemovedEarly(r.begin, r.begin, k.final.end)
		if r.rows != program.CancelAndStart && !mayHaveEnded && k.finds(hasRun || state != jobs.Canceled && !mayBeRemoved) {
			k.fail("%s was canceled by %v, but is %q (has run: %v)", r.id, r.end, state, hasRun)
		}
	}
}

func (k *checker) checkRelayedStarts() {
	for _, r := range k.relayed {
		spec := program.Spec{ID: r.id, Kind: packedJob{}.Kind()}
		if r.rows != program.CancelAndStart || k.mayBeWithdrawn(spec, r.begin, forever) {
			continue
		}
		state := k.final.jobs[r.id].State
		if k.finds(state == jobs.Canceled || !slices.Contains(k.packedRuns, r.id) && k.countDeadLetters(spec.Kind, r.id) == 0) {
			k.fail("%s was started after its cancellation at %v, but is %q", r.id, r.begin, state)
		}
	}
}
