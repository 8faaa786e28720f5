package jobrecord

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/wire"
)

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

const own, other = "OWN", "OTHER" // incarnations

// variant is one form of an event. It may depend on the record, as the events of real callers do.
type variant struct {
	name  string
	event func(*Record) Event
}

func constant(name string, e Event) variant { return variant{name, func(*Record) Event { return e }} }

// inRun returns the variant for an event of the run that owns the job.
func inRun(name string, e RunEvent) variant { return constant(name, Save{Run: "run", Then: e}) }

// nameEvent returns the type of an event, or of the event of a run that it carries.
func nameEvent(e Event) string {
	if save, ok := e.(Save); ok && save.Then != nil {
		return reflect.TypeOf(save.Then).Name()
	}
	return reflect.TypeOf(e).Name()
}

func begin(name string, change func(*Begin)) variant {
	return variant{name, func(r *Record) Event {
		e := Begin{
			ID: "x", Kind: "k", Incarnation: own, Attempt: 1, Sent: now.Add(-time.Hour),
			Run:            "run",
			NewIncarnation: own,
			Loaded:         r.Mark(),
		}
		change(&e)
		return e
	}}
}

// listFlowVariants returns the events of queues and undos. They are explored with only some of the others, because the
// number of records grows exponentially.
func listFlowVariants() []variant {
	conclude := func(name string, e RunEvent, forGood bool) variant {
		return inRun(name, Conclude{Outcome: e, ForGood: forGood, Timer: own + "-t"})
	}
	// A run wraps its outcome once it knows of an undo, and a run of the undos ends only in these ways.
	onlyIf := func(v variant, holds func(*Record) bool) variant {
		return variant{v.name, func(r *Record) Event {
			if !holds(r) {
				return Sequence{}
			}
			return v.event(r)
		}}
	}
	wait := Wait{Type: TypeAny, Name: "w", Timer: own + "-t", Until: now.Add(time.Hour)}
	suspend := Suspend{Wait: wait, Any: &AnyWait{Name: "w", Deadline: wait.Until, Signals: []string{"s"}, Queues: []string{"q"}}}
	flow := []variant{
		constant("replace", Start{ID: "x", Kind: "k", Incarnation: other, ReplacesFailed: true}),
		constant("repeated replace", Start{ID: "x", Kind: "k", Incarnation: own, ReplacesFailed: true}),
		inRun("arm", Arm{}),
		conclude("finish", Finish{Result: []byte("1")}, false),
		conclude("reject", Reject{409, "no"}, false),
		conclude("error", FailAttempt{Error: "oops"}, false),
		conclude("last error", FailAttempt{Error: "oops"}, true),
		conclude("suspend", suspend, false),
		onlyIf(inRun("undo error", FailAttempt{Error: "oops"}), (*Record).IsUndoing),
		constant("skip undo", SkipUndo{"u", "undone u"}),
		inRun("finish undos", FinishUndos{}),
		constant("push", Push{Incarnation: own, Key: "q"}),
		constant("foreign push", Push{Incarnation: "THIRD", Key: "q"}),
		constant("receive", Save{Run: "run", Received: map[string]int{"q": 1}}),
		{"identify", func(r *Record) Event { return Identify{"THIRD"} }},
	}
	shared := []string{
		"start", "withdraw", "message", "timer", "replayed message", "signal", "cancel", "dead letter", "reopen", "abandon", "delete",
	}
	return append(flow, slices.DeleteFunc(listVariants(), func(v variant) bool { return !slices.Contains(shared, v.name) })...)
}

// listRoundVariants returns the events of rounds and of a canceled run, with a few others.
func listRoundVariants() []variant {
	body := NewBody("", []byte("{}"))
	// Each round has new counters, so only the first one may end in these ways.
	inFirstRound := func(name string, e Event) variant {
		return variant{name, func(r *Record) Event {
			if r.Life.Round != "" {
				return Sequence{}
			}
			return e
		}}
	}
	rounds := []variant{
		inFirstRound("continue", Save{Run: "run", Then: Continue{Body: body}}),
		inFirstRound("finish", Save{Run: "run", Then: Finish{Result: []byte("1")}}),
		inFirstRound("renew", Renew{Start: Start{ID: "x", Kind: "k", Incarnation: other, Input: Input{Body: body}}}),
		constant("replace", Start{ID: "x", Kind: "k", Incarnation: other, ReplacesFailed: true}),
		constant("begin series", BeginSeries{Incarnation: other}),
		constant("enlist", Enlist{Kind: "k", Key: "q", Body: body}),
		constant("push", Push{Incarnation: own, Key: "q"}),
		constant("linger", Linger{Run: "run", Incarnation: own, For: StopLease}),
		constant("release", Release{Run: "run", Incarnation: own}),
		constant("foreign release", Release{Run: "run", Incarnation: "THIRD"}),
	}
	shared := []string{"start", "start by a later parent", "message", "reject", "cancel", "await", "acknowledge"}
	return append(rounds, slices.DeleteFunc(listVariants(), func(v variant) bool { return !slices.Contains(shared, v.name) })...)
}

// listShrinkVariants returns Shrink, with the events that end a job or can meet one that has ended.
func listShrinkVariants() []variant {
	shared := []string{
		"start", "repeated start", "message", "plain message", "replayed message", "finish", "reject", "cancel", "dead letter",
		"reopen", "await", "acknowledge", "extend", "forget input", "delete",
	}
	others := slices.DeleteFunc(listVariants(), func(v variant) bool { return !slices.Contains(shared, v.name) })
	return append(others, constant("shrink", Shrink{}))
}

// listVariants returns every other event. The names of those that come from another incarnation of the ID contain "foreign".
func listVariants() []variant {
	start := Start{ID: "x", Kind: "k", Incarnation: own, Parent: "p", ParentIncarnation: own}
	start.Input = InputOf(Message{To: wire.AnyNode, Data: []byte("{}")})
	large, repeated, successor := start, start, start
	large.Input.Body = nil
	repeated.Incarnation = other
	repeated.Delay = time.Hour
	successor.Incarnation = other
	successor.ParentIncarnation = other
	wait := Wait{Type: TypeSignal, Name: "s", Timer: own + "-t", Until: now.Add(time.Hour)}
	return []variant{
		constant("start", start),
		constant("start without input", large),
		constant("repeated start", repeated),
		constant("start by a later parent", successor),
		constant("withdraw", Withdraw{own}),
		constant("foreign withdraw", Withdraw{"THIRD"}),
		constant("confirm", Confirm{Incarnation: own}),
		constant("touch", Touch{own}),
		constant("extend", Extend{}),
		constant("end delay", EndDelay{"k", own}),
		constant("foreign confirm", Confirm{"THIRD", true}),
		begin("message", func(*Begin) {}),
		begin("plain message", func(e *Begin) { e.Incarnation, e.Sent = "", now.Add(time.Hour) }),
		begin("message beside a run", func(e *Begin) { e.Busy = true }),
		begin("timer", func(e *Begin) { e.Timer = wait.Timer }),
		begin("replayed message", func(e *Begin) { e.Replayed, e.Sent = true, now.Add(time.Hour) }),
		begin("stale replay", func(e *Begin) { e.Replayed = true }),
		begin("foreign message", func(e *Begin) { e.Incarnation, e.Replayed, e.Sent = "THIRD", true, now.Add(time.Hour) }),
		constant("step", Save{Run: "run", Add: Checkpoints{Steps: map[string]json.RawMessage{"a": []byte("1")}}}),
		constant("foreign step", Save{Run: "stale"}),
		inRun("finish", Finish{Result: []byte("1")}),
		constant("foreign finish", Save{Run: "stale", Then: Finish{Result: []byte("2")}}),
		inRun("reject", Reject{409, "no"}),
		inRun("error", FailAttempt{Error: "oops"}),
		inRun("snooze", Snooze{time.Hour}),
		inRun("suspend", Suspend{Wait: wait}),
		constant("explain", Explain{own, "full"}),
		constant("foreign explain", Explain{"THIRD", "full"}),
		constant("signal", Signal{Key: "s", Value: []byte("1"), Digest: "1", MaxBytes: 1 << 20}),
		constant("other signal", Signal{Key: "s", Value: []byte("2"), Digest: "2", MaxBytes: 1 << 20}),
		inRun("mismatch", Judge{"s", "1", "wrong type"}),
		inRun("time out", TimeOut{"s"}),
		constant("wake", Wake{}),
		constant("await", Await{"p", "timer"}),
		constant("cancel", Cancel{}),
		constant("cancel by the parent", Cancel{Parent: "p", ParentIncarnation: own, WithChildren: true}),
		constant("foreign cancel", Cancel{Incarnation: "THIRD"}),
		constant("foreign cancel by a parent", Cancel{Parent: "p", ParentIncarnation: "THIRD"}),
		constant("dead letter", DeadLetter{ID: "x", Kind: "k", Incarnation: own, Error: "dead", IsJob: true}),
		constant("foreign dead letter", DeadLetter{ID: "x", Kind: "k", Incarnation: "THIRD", IsJob: true}),
		constant("reopen", Reopen{"k", own, 7}),
		constant("foreign reopen", Reopen{"k", "THIRD", 7}),
		constant("revert", RevertReopen{7, 500}),
		{"abandon", func(r *Record) Event { return Abandon{r.Mark(), "gone"} }},
		constant("forget input", ForgetInput{}),
		constant("acknowledge", Acknowledge{own}),
		constant("foreign acknowledge", Acknowledge{"THIRD"}),
		constant("lose", Lose{}),
		constant("lose letter", LoseLetter{}),
		begin("foreign refused message", func(e *Begin) { e.Incarnation, e.Refusal, e.Replayed = "THIRD", "in use", true }),
		constant("delete", Delete{}),
	}
}

// transition is the result of one event in one reachable record.
type transition struct {
	variant, event string
	from, to       Record
	err            error
}

// exploreTransitions applies every event to every record that the events can reach. Records that differ only in their
// history count as one.
func exploreTransitions(t *testing.T, first Record, variants []variant, visit func(transition)) {
	seen := map[string]bool{}
	for queue := []Record{first}; len(queue) > 0; queue = queue[1:] {
		from := queue[0]
		before := encode(t, from)
		for _, v := range variants {
			e := v.event(&from)
			to, err := applyOrKeep(from, e)
			visit(transition{v.name, nameEvent(e), from, to, err})
			if err != nil || strings.Contains(v.name, "foreign") || to.Notes.Incarnation != own {
				continue
			}
			to.Attempts = nil
			to.Changed = now
			key := to
			key.Life.Unlisted = false
			key.Extended = 0
			key.Error = fmt.Sprint(key.Error != "")
			key.Sent, key.Reopened, key.Doubled = 0, 0, false
			key.Due = DueAfter(now, key.Due.Sub(now))
			if encoded := string(encode(t, key)); !seen[encoded] {
				seen[encoded] = true
				queue = append(queue, to)
			}
		}
		if after := encode(t, from); !bytes.Equal(before, after) {
			t.Fatalf("an event has modified its input from %s to %s", before, after)
		}
	}
}

func encode(t *testing.T, r Record) []byte {
	data, err := Encode(&r)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// checkTransition returns the guarantee that a transition violates, or "".
func checkTransition(tr *transition) string {
	from, to := &tr.from, &tr.to
	if tr.err != nil {
		if tr.variant == "repeated start" && from.IsJob() && !errors.Is(tr.err, ErrExists) {
			return "a repeated start is not an error"
		}
		return ""
	}
	replaces := tr.variant == "start by a later parent" && from.State.Ended() ||
		tr.variant == "replace" && (from.State == Failed || from.State == Canceled) && from.Phase(now) != PhaseUndoFailed
	firstSignal, hadSignal := from.Notes.Signals["s"]
	_, owesValues := to.FindOwedQueue()
	switch {
	case slices.Contains([]string{"Start", "Renew", "BeginSeries"}, tr.event) && !from.Phase(now).HasStopped():
		return "a new run waits until the work of the last one has stopped"
	case from.Run != "" && to.Phase(now).HasStopped() && slices.Contains([]string{"Cancel", "Acknowledge", "Delete"}, tr.event):
		return "a canceled job has not stopped until its run is released"
	case tr.event == "Release" && len(to.Notes.Waiters) > 0 && len(EffectsOf(Release{}, from, to).Timers) == 0:
		return "the release of a run wakes those that wait for it"
	case to.State == Done && owesValues:
		return "a job does not succeed with values of PushOrStart left"
	case tr.event == "Start" && from.State != "" && !replaces:
		return "a repeated start changes nothing"
	case strings.Contains(tr.variant, "foreign") && from.State != "" && (from.Notes.Parent != "" || tr.event != "Cancel"):
		return "another incarnation or a stale run has no effect"
	case tr.event == "Withdraw" && (hadSignal || from.Flow.CountPending() > 0):
		return "a start that fails discards no signal or value that was accepted"
	case tr.event == "BeginSeries" && (to.Series.LatestRun() != "") != from.IsJob():
		return "a job that becomes a series is its first run"
	case slices.Contains([]string{"Start", "Delete", "Withdraw", "Renew", "BeginSeries"}, tr.event):
		return ""
	case from.IsFinal() && (to.State != from.State || !bytes.Equal(to.Result, from.Result)):
		return "the outcome of a final job stays"
	case from.State == Failed && !from.Lost && to.IsActive() && tr.variant != "reopen" && tr.variant != "replayed message":
		return "only a retry or a replay reopens a failed job"
	case from.IsSuspended() && to.State == Running && tr.variant != "timer":
		return "only its timer or a signal resumes a suspended job"
	case tr.variant == "message beside a run" && from.State != "":
		return "a job has one run at a time"
	case (to.State == Running) != (to.Run != "") && to.Phase(now) != PhaseStopping:
		return "exactly the running jobs have a run"
	case to.State != Waiting && to.WaitsFor != "":
		return "only a waiting job waits for something"
	case from.owesUndos() && to.State.Ended() && to.State != Done:
		return "a job with undos ends without them only if it succeeds"
	case from.IsUndoing() && (to.State == Done || !to.IsUndoing() && tr.event != "FinishUndos"):
		return "a job that is undoing never runs forward again"
	case to.IsSuspended() && (to.IsUndoing() || to.Flow.CountPending() > 0):
		return "a cancellation or a value wakes the job"
	case tr.event == "Push" && (from.IsFinal() || from.IsUndoing()), to.Flow.Queues["q"].Pushed < from.Flow.Queues["q"].Pushed:
		return "a value is accepted only while it can be received, and stays counted"
	case from.Notes.Incarnation != "" && from.State != "" && to.Notes.Incarnation != from.Notes.Incarnation:
		return "a job keeps its incarnation"
	case hadSignal && firstSignal.Mismatch == "" && (to.Notes.Signals["s"].Digest != firstSignal.Digest ||
		to.Notes.Signals["s"].TimedOut != firstSignal.TimedOut):
		return "a signal has one outcome"
	case !to.IsFinal() && from.Steps["a"] != nil && to.Steps["a"] == nil:
		return "a step stays until the job is final"
	case to.IsFinal() && (to.Steps != nil || to.Input.Route != nil):
		return "a final job keeps no working data"
	case to.State.Ended() && len(to.Notes.Waiters) > 0 && !slices.Contains(to.Effects().Timers, "timer"):
		return "the end of a job wakes those that wait for it"
	case from.IsSuspended() && tr.event == "Signal" && (to.WaitsFor != "" || len(to.Effects().Timers) == 0):
		return "a signal wakes the job"
	case to.Deleted: // It has waiters only while it is stopping, and those poll it.
	case (len(to.Effects().Timers) > 0 || to.OverdueEffects(true).Send || to.OverdueEffects(true).Replay != 0) && !to.IsUnsettled():
		return "the reconciler sees every record with an effect"
	}
	return ""
}

func TestEveryEventInEveryState(t *testing.T) {
	count := 0
	edges := map[string]map[string]bool{}
	applied := map[string]bool{}
	visit := func(tr transition) {
		count++
		if violated := checkTransition(&tr); violated != "" {
			t.Fatalf("%s, but %q turns\n%s into\n%s (%v)", violated, tr.variant, encode(t, tr.from), encode(t, tr.to), tr.err)
		}
		if tr.err != nil {
			return
		}
		applied[tr.event] = true
		if from, to := string(tr.from.Phase(now)), string(tr.to.Phase(now)); from != to {
			edge := from + " --> " + to
			edges[edge] = WithEntry(edges[edge], tr.event, true)
		}
	}
	exploreTransitions(t, Record{ID: "x"}, listVariants(), visit)
	exploreTransitions(t, Record{ID: "x"}, listFlowVariants(), visit)
	exploreTransitions(t, Record{ID: "x"}, listRoundVariants(), visit)
	exploreTransitions(t, Record{ID: "x"}, listShrinkVariants(), visit)
	exploreTransitions(t, Record{ID: "x", Kind: "k", State: Failed, Flow: Flow{Undo: Undo{Done: true}}}, listRoundVariants(), visit)
	exploreTransitions(t, Record{ID: "x", Kind: "k", State: Waiting}, []variant{constant("identify", Identify{own})}, visit)
	exploreTransitions(t, Record{ID: "x", Kind: "k", State: Failed}, listRoundVariants(), visit)
	supply := constant("supply", SupplyInput{own, Input{Body: NewBody("", []byte("{}"))}})
	exploreTransitions(t, Record{ID: "x", Kind: "k", State: Waiting, Life: Life{KeepsInput: true}}, []variant{supply}, visit)
	t.Logf("%d transitions", count)
	for _, name := range listEventTypes(t) {
		if !applied[name] && name != "Sequence" {
			t.Errorf("the event %s was never applied: add it to the variants", name)
		}
	}
	checkManual(t, edges)
}

// checkManual compares the table of transitions with the events of each edge. The diagram shows only some of the edges.
func checkManual(t *testing.T, edges map[string]map[string]bool) {
	cells := map[string][]string{}
	for _, edge := range slices.Sorted(maps.Keys(edges)) {
		from, to, _ := strings.Cut(edge, " --> ")
		cells[from] = append(cells[from], fmt.Sprintf("`%s` (%s)", to, strings.Join(slices.Sorted(maps.Keys(edges[edge])), ", ")))
	}
	page, err := os.ReadFile("../../../docs/internals/job-states.md")
	if err != nil {
		t.Fatal(err)
	}
	for from, all := range cells {
		if row := fmt.Sprintf("| `%s` | %s |", from, strings.Join(all, "; ")); !strings.Contains(string(page), row) {
			t.Errorf("the table of transitions in docs/internals/job-states.md should have this row:\n%s", row)
		}
	}
	for _, edge := range regexp.MustCompile(`\w+ --> \w+`).FindAllString(string(page), -1) {
		if edges[edge] == nil {
			t.Errorf("the diagram in docs/internals/job-states.md has the edge %s, which no event causes", edge)
		}
	}
}

// listEventTypes returns the types of this package that have the method apply or applyInRun.
func listEventTypes(t *testing.T) (names []string) {
	paths, _ := filepath.Glob("*.go")
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil && strings.HasPrefix(f.Name.Name, "apply") {
				names = append(names, fmt.Sprint(f.Recv.List[0].Type))
			}
		}
	}
	return names
}

func TestSignalAfterTheDeadlineIsRefused(t *testing.T) {
	r := Record{State: Waiting, WaitsFor: "signal s", Notes: Notes{Wait: Wait{Type: TypeSignal, Name: "s", Until: now}}}
	e := Signal{Key: "s", Value: []byte("1"), Digest: "1", MaxBytes: 1 << 20}
	if _, err := Apply(&r, e, now); err != nil {
		t.Errorf("at the deadline: %v", err)
	}
	if _, err := Apply(&r, e, now.Add(time.Millisecond)); !errors.Is(err, ErrTimeout) {
		t.Errorf("after the deadline: %v, want ErrTimeout", err)
	}
}

func TestHowLongJobsAreKept(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		record Record
		final  bool
		ttl    time.Duration
	}{
		{Record{State: Waiting}, false, 30 * day},
		{Record{State: Waiting, Due: now.Add(day)}, false, 31 * day},
		{Record{State: Running}, false, 30 * day},
		{Record{State: Done}, true, day},
		{Record{State: Done, Retention: time.Hour}, true, time.Hour},
		{Record{State: Done, Retention: time.Hour, Notes: Notes{Parent: "p"}}, true, day},
		{Record{State: Done, Keep: now.Add(9 * day)}, true, 9 * day},
		{Record{State: Failed, Code: 409}, true, day},
		{Record{State: Failed, Code: 500}, false, 30 * day}, // as long as its dead letter, which can be replayed
		{Record{State: Canceled}, true, 30 * day},           // its message may still come
	} {
		if r := c.record; r.IsFinal() != c.final || r.TTL(now) != c.ttl {
			t.Errorf("%s: final %t, kept for %v", encode(t, r), r.IsFinal(), r.TTL(now))
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"id":"x","state":"waiting","input":{"body":{"text":"{}"}},"steps":{"catga:notes":{"generation":"OWN"}}}`))
	f.Add([]byte(`{"raw_id":"/w==","state":"running","run":"run","attempts":[{}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := Decode(data)
		if err != nil {
			return
		}
		for _, v := range slices.Concat(listVariants(), listFlowVariants(), listRoundVariants()) {
			next, _ := applyOrKeep(r, v.event(&r))
			encoded, err := Encode(&next)
			if err != nil {
				continue // A time can be out of range.
			}
			if again, err := Decode(encoded); err != nil || again.ID != next.ID || again.State != next.State {
				t.Errorf("%s does not survive a round trip: %v", encoded, err)
			}
		}
	})
}

// applyOrKeep returns the result of an event, or r if the event is refused.
func applyOrKeep(r Record, e Event) (Record, error) {
	next, err := Apply(&r, e, now)
	if err != nil {
		return r, err
	}
	return *next, nil
}
