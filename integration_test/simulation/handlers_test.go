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

// body carries its own script, so that all kinds share one handler.
type body struct {
	Spec    program.Spec
	Version int
}

type (
	jobPlain body
	jobLimit body
	jobLanes body
	msgPlain body
	msgLimit body
	msgLanes body
	eventA   body
	eventB   body
)

func (jobPlain) Kind() string { return program.JobPlain }
func (jobLimit) Kind() string { return program.JobLimit }
func (jobLanes) Kind() string { return program.JobLanes }
func (msgPlain) Kind() string { return program.MsgPlain }
func (msgLimit) Kind() string { return program.MsgLimit }
func (msgLanes) Kind() string { return program.MsgLanes }
func (eventA) Kind() string   { return program.EventA }
func (eventB) Kind() string   { return program.EventB }

// scripted is any of the types above.
type scripted interface {
	cluster.Message
	~struct {
		Spec    program.Spec
		Version int
	}
}

func newMessage(s program.Spec, version int) cluster.Message {
	b := body{s, version}
	for _, m := range []cluster.Message{
		jobPlain(b), jobLimit(b), jobLanes(b), msgPlain(b), msgLimit(b), msgLanes(b), eventA(b), eventB(b),
	} {
		if m.Kind() == s.Kind {
			return m
		}
	}
	panic("unknown kind " + s.Kind)
}

func isJobKind(kind string) bool { return strings.HasPrefix(kind, "job.") }

// register adds the handlers of a member.
func (w *world) register(p *process) {
	plain := []cluster.HandleOption{
		cluster.Retry(cluster.RetryPolicy{Retries: w.Retries, Min: w.Backoff.Std(), Max: w.Backoff.Std()}),
		cluster.TimeLimit(w.TimeLimit.Std()),
	}
	if w.Slots > 0 {
		plain = append(plain, cluster.Concurrency(w.Slots))
	}
	if w.Pool > 0 {
		plain = append(plain, cluster.SharedLimit("pool", w.Pool))
	}
	var rate []cluster.HandleOption
	if w.Rate > 0 {
		rate = append(rate, cluster.RateLimit(w.Rate, time.Second))
	}
	perLane := cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: w.Limit} })
	clusterLimit := w.Limit
	if p.index == w.Lax {
		clusterLimit += program.Laxity
	}
	limit := append(slices.Clone(plain), cluster.ClusterLimit(clusterLimit))
	lanes := append(slices.Concat(plain, rate), perLane)

	handleJob[jobPlain](w, p, plain)
	handleJob[jobLimit](w, p, limit)
	handleJob[jobLanes](w, p, lanes)
	handleMessage[msgPlain](w, p, plain)
	handleMessage[msgLimit](w, p, limit)
	handleMessage[msgLanes](w, p, lanes)
	subscribe[eventA](w, p, program.PlainGroup, plain)
	subscribe[eventB](w, p, program.PlainGroup, plain)
	subscribe[eventA](w, p, program.ThrottledGroup, slices.Concat(limit, rate))
}

func handleJob[T scripted](w *world, p *process, options []cluster.HandleOption) {
	if w.Retention > 0 {
		options = append(slices.Clone(options), jobs.Retention(w.Retention.Std()))
	}
	if kind := (T{}).Kind(); w.Uses(kind) && w.Handles(p.index, kind) {
		jobs.Handle(p.node, func(ctx context.Context, m *cluster.Msg[T]) (int, error) {
			return runScript(ctx, w, p, m)
		}, options...)
	}
}

func handleMessage[T scripted](w *world, p *process, options []cluster.HandleOption) {
	if kind := (T{}).Kind(); w.Uses(kind) && w.Handles(p.index, kind) {
		cluster.Handle(p.node, newHandler[T](w, p), options...)
	}
}

func subscribe[T scripted](w *world, p *process, group string, options []cluster.HandleOption) {
	usesEvents := w.Uses(program.EventA) || w.Uses(program.EventB)
	if usesEvents && w.Handles(p.index, program.Subscription(group, (T{}).Kind())) {
		cluster.Subscribe(p.node, group, newHandler[T](w, p), options...)
	}
}

func newHandler[T scripted](w *world, p *process) func(context.Context, *cluster.Msg[T]) error {
	return func(ctx context.Context, m *cluster.Msg[T]) error {
		_, err := runScript(ctx, w, p, m)
		return err
	}
}

// runScript is the handler of all kinds.
func runScript[T scripted](ctx context.Context, w *world, p *process, m *cluster.Msg[T]) (int, error) {
	b := body(m.Body)
	r := &run{
		Spec:      b.Spec,
		process:   p,
		messageID: m.ID,
		handler:   cmp.Or(m.Subscription, b.Spec.Kind),
		group:     m.Group,
		version:   b.Version,
		attempt:   m.Attempt,
		isLast:    m.Last,
		fence:     m.Fence,
		seq:       m.Seq,
		sent:      sinceEpoch(m.Sent),
		isReplay:  b.Spec.Performs(program.Undo),
	}
	if r.To == program.Everyone {
		r.messageID = nameCopy(m.ID, p.id)
	}
	if !w.beginRun(r) {
		return 0, errCrashed
	}
	defer context.AfterFunc(ctx, func() { w.recordCancellation(r) })()
	ending := failed // after a panic
	defer func() { w.endRun(r, ending) }()
	if r.Performs(program.Undo) {
		if err := w.classifyRun(ctx, r); err != nil {
			ending = interrupted
			return 0, err
		}
	}
	for i, act := range r.Script {
		scriptedEnding, err := w.act(ctx, r, fmt.Sprint(i), act)
		if p.link != nil {
			<-p.link.Thawed() // A frozen handler ignores its context.
		}
		switch {
		case err == nil:
			continue
		case scriptedEnding != "":
			ending = scriptedEnding
		case errors.Is(err, cluster.ErrSnoozed):
			ending = suspended
		default:
			ending = interrupted
			logf("%s:   %s: %v", p.id, r.messageID, err)
		}
		return 0, err
	}
	ending = done
	r.value = w.drawUnique()
	return r.value, nil
}

// nameCopy returns the name under which the history knows one node's copy of a broadcast.
func nameCopy(id, node string) string { return id + "@" + node }

// act performs one act. It returns an outcome with a scripted error, and none with an error of Catga.
func (w *world) act(ctx context.Context, r *run, name string, a program.Act) (outcome, error) {
	switch a.Do {
	case program.Work:
		return "", work(ctx, a.For)
	case program.Cleanup:
		defer cleanUp(ctx)
		return "", work(ctx, a.For)
	case program.Apply:
		return "", w.applyMessage(ctx, r)
	case program.Poison:
		w.crash(r.process, second)
		return crashed, errCrashed
	case program.Reject:
		return rejected, &cluster.HandlerError{Code: rejectionCode, Message: "scripted rejection"}
	case program.Step:
		return "", w.runStep(ctx, r, name, func(ctx context.Context) error { return work(ctx, a.For) })
	case program.Steps:
		return "", w.runSteps(ctx, r, name, a.Times)
	case program.Sleep:
		return "", w.sleepInJob(ctx, r, name, a.For)
	case program.AwaitSignal:
		return "", w.awaitSignal(ctx, r, a.Name, a.For)
	case program.StartChildren:
		_, err := w.startChildren(ctx, r, name, a.Children)
		return "", err
	case program.AwaitChildren:
		return w.awaitChildren(ctx, r, name, a.Children)
	case program.AwaitAny:
		return w.awaitAny(ctx, r, name, a)
	case program.TryStep:
		return "", w.tryStep(ctx, r, name, a)
	case program.Undo:
		w.reachUndo(ctx, r, name, a)
		return "", nil
	default:
		if r.isReplay && ctx.Err() != nil { // Otherwise, one replay could fail here and the next one get further.
			return "", context.Cause(ctx)
		}
		return w.failAsScripted(r, name, a)
	}
}

const rejectionCode = 409

var errScripted = errors.New("scripted failure")

// countAct counts an attempt of an act, and reports whether it is one of those that fail.
func (w *world) countAct(r *run, name string, a program.Act) bool {
	key := r.messageID + " " + r.handler + " " + name
	w.mu.Lock()
	defer w.mu.Unlock()
	w.actCounts[key]++
	return w.actCounts[key] <= a.Times
}

func (w *world) failAsScripted(r *run, name string, a program.Act) (outcome, error) {
	if !w.countAct(r, name, a) {
		return "", nil
	}
	w.mu.Lock()
	r.delay = a.For
	w.mu.Unlock()
	switch a.Do {
	case program.Fail:
		return failed, errScripted
	case program.Panic:
		panic(errScripted)
	case program.Snooze:
		return snoozed, cluster.Snooze(a.For.Std())
	case program.RetryAfter:
		return failed, cluster.RetryAfter(a.For.Std(), errScripted)
	case program.Permanent:
		return permanent, cluster.Permanent(errScripted)
	default:
		panic("unknown act " + a.Do)
	}
}

func work(ctx context.Context, d duration) error {
	if d > 0 {
		wait(ctx.Done(), d)
	}
	return context.Cause(ctx)
}

// stepResult is large enough that a few dozen of them do not fit into a job's record.
type stepResult struct {
	Value   int
	Padding string
}

func (w *world) runStep(ctx context.Context, r *run, name string, f func(context.Context) error) error {
	got, err := jobs.Step(ctx, name, func(ctx context.Context) (stepResult, error) {
		if ctx.Err() == nil {
			w.recordMark(mark{run: r, what: stepExecutes, name: name})
		}
		return stepResult{w.drawUnique(), strings.Repeat("x", 300)}, f(ctx)
	})
	if err == nil {
		w.recordMark(mark{run: r, what: stepReturns, name: name, value: got.Value})
	}
	return err
}

func (w *world) runSteps(ctx context.Context, r *run, name string, count int) error {
	for i := range count {
		if err := w.runStep(ctx, r, fmt.Sprint(name, "-", i), context.Cause); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) sleepInJob(ctx context.Context, r *run, name string, d duration) error {
	w.recordMark(mark{run: r, what: waitBegins, name: name, timeout: d})
	if err := jobs.Sleep(ctx, name, d.Std()); err != nil {
		return err
	}
	w.recordMark(mark{run: r, what: waitEnds, name: name, timeout: d})
	return nil
}

func (w *world) awaitSignal(ctx context.Context, r *run, name string, timeout duration) error {
	w.recordMark(mark{run: r, what: waitBegins, name: name, timeout: timeout})
	value, err := jobs.AwaitSignal[int](ctx, name, timeout.Std())
	if err != nil && !errors.Is(err, jobs.ErrTimeout) {
		return err
	}
	w.recordMark(mark{run: r, what: waitEnds, name: name, value: value, timeout: timeout})
	return nil
}

// startChildren starts jobs in a step. Their IDs begin with that of the parent's run.
func (w *world) startChildren(ctx context.Context, r *run, name string, children []program.Spec) (ids []string, err error) {
	for _, child := range children {
		ids = append(ids, r.messageID+child.ID[strings.LastIndex(child.ID, "/"):])
	}
	return ids, w.runStep(ctx, r, name, func(ctx context.Context) error {
		var starts []program.Op
		for i, child := range children {
			child.ID = ids[i]
			starts = append(starts, program.Op{Do: program.Start, Spec: child})
		}
		if w.BatchChildren {
			return w.startBatch(ctx, r.process, starts)
		}
		for _, op := range starts {
			if err := w.call(ctx, r.process, op); err != nil {
				return err
			}
		}
		return nil
	})
}

func (w *world) awaitChildren(ctx context.Context, r *run, name string, children []program.Spec) (outcome, error) {
	ids, err := w.startChildren(ctx, r, name, children)
	if err != nil {
		return "", err
	}
	w.recordMark(mark{run: r, what: awaitBegins, name: strings.Join(ids, " ")})
	err = jobs.AwaitJobs(ctx, ids...)
	if errors.Is(err, jobs.ErrNotFound) {
		w.recordMark(mark{run: r, what: childNotFound, name: err.Error()})
		return permanent, err
	}
	if err != nil {
		return "", err
	}
	for _, id := range ids {
		w.recordMark(mark{run: r, what: childEnded, name: id})
	}
	return "", nil
}

func (w *world) beginRun(r *run) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.process.isDead {
		return false
	}
	r.begin = w.stampLocked()
	r.end = never
	r.canceled = never
	w.runs = append(w.runs, r)
	logf("%s: runs %s %s, attempt %d", r.process.id, r.handler, r.messageID, r.attempt)
	return true
}

func (w *world) recordCancellation(r *run) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.canceled = w.stampLocked()
}

func (w *world) endRun(r *run, ending outcome) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.end != never { // Its process has crashed.
		return
	}
	r.end = w.stampLocked()
	r.outcome = ending
	logf("%s: ends %s %s: %s", r.process.id, r.handler, r.messageID, ending)
}

func (w *world) recordMark(m mark) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if m.run.process.isDead {
		return
	}
	m.stamp = w.stampLocked()
	w.marks = append(w.marks, m)
	if isOneOfMany := strings.Contains(m.name, "-"); !isOneOfMany {
		logf("%s:   %s %s %s (%d)", m.run.process.id, m.run.messageID, m.what, strings.TrimSpace(m.name+" "+m.winner), m.value)
	}
}
