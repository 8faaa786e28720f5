//go:build third

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// This file uses workflows, coalesced jobs and the search for jobs.

func init() { features[3] = append(features[3], addWorkflows) }

// flow is a job that runs half of its steps, stops in the way that Stop names, and then runs the other half.
type flow struct {
	Stop  string
	Paged bool // has more steps than a record holds
	Value string
}

func (flow) Kind() string { return "flow" }

// laneFlow is a flow whose messages pass through the dispatcher of its lanes.
type laneFlow struct{ Flow flow }

func (laneFlow) Kind() string { return "flow.lane" }

// trail is the result of a flow.
type trail struct {
	Authors []string // who executed each step
	Value   string   // that of the message, followed by what the waits have returned
}

const (
	soon, never = 10 * time.Second, 1000 * time.Hour
	// indexedJobs is enough for the index of the bucket to get a segment.
	indexedJobs = 150
)

type workflows struct {
	*service
	author string // "before" on a holding node, and otherwise the node's ID
}

func newWorkflows(node *service) workflows {
	if node.spec.Hold {
		return workflows{node, "before"}
	}
	return workflows{node, node.ID()}
}

func addWorkflows(_ context.Context, node *service) error {
	s := newWorkflows(node)
	jobs.Handle(s.Node, s.runFlow, cluster.Concurrency(50))
	jobs.Handle(s.Node, func(ctx context.Context, m *cluster.Msg[laneFlow]) (trail, error) {
		return s.runFlow(ctx, &cluster.Msg[flow]{ID: m.ID, Body: m.Body.Flow})
	}, cluster.PerLane(nil))
	s.on("fill", s.suspend)
	s.on("fill", s.fill)
	s.on("verify", func(ctx context.Context, _ string) error { return s.resume(ctx, " before") })
	s.on("verify", s.verify)
	s.on("suspend", s.suspend)
	s.on("resume", s.resume)
	return nil
}

func (s workflows) runFlow(ctx context.Context, m *cluster.Msg[flow]) (trail, error) {
	result, half := trail{Value: m.Body.Value}, 1
	if m.Body.Paged {
		half = 60
	}
	runHalf := func() error {
		for range half {
			padded, err := jobs.Step(ctx, fmt.Sprint(len(result.Authors)), func(context.Context) (string, error) {
				return fmt.Sprintf("%-500s", s.author), nil
			})
			if err != nil {
				return err
			}
			result.Authors = append(result.Authors, strings.TrimSpace(padded))
		}
		return nil
	}
	if err := runHalf(); err != nil {
		return result, err
	}
	outcome, err := s.stop(ctx, m, result.Authors[0] == s.author)
	if err != nil {
		return result, err
	}
	if s.spec.Hold && m.Body.Stop != "" {
		jobs.Progress(ctx, "holding")
		<-ctx.Done()
		return result, context.Cause(ctx)
	}
	result.Value += outcome
	err = runHalf()
	return result, err
}

// stop waits or fails between the two halves of a flow. It fails only where the first half has run.
func (s workflows) stop(ctx context.Context, m *cluster.Msg[flow], began bool) (outcome string, err error) {
	switch m.Body.Stop {
	case "sleep":
		return "", jobs.Sleep(ctx, "nap", soon)
	case "long sleep":
		return "", jobs.Sleep(ctx, "winter", never)
	case "timeout":
		if _, err = jobs.AwaitSignal[string](ctx, "go", soon); errors.Is(err, jobs.ErrTimeout) {
			return "expired", nil
		}
		return "", err
	case "signal":
		return jobs.AwaitSignal[string](ctx, "go", never)
	case "signals":
		if outcome, err = jobs.AwaitSignal[string](ctx, "go", never); err != nil {
			return "", err
		}
		if err := jobs.Sleep(ctx, "between", time.Millisecond); err != nil {
			return "", err
		}
		early, err := jobs.AwaitSignal[string](ctx, "early", never)
		return outcome + " " + early, err
	case "children":
		return s.awaitChildren(ctx, m.ID)
	case "dead":
		if began {
			return "", cluster.Permanent(errors.New("broken"))
		}
	case "backoff":
		if began {
			return "", cluster.RetryAfter(never, errors.New("busy"))
		}
	}
	return "", nil
}

// awaitChildren starts one child that finishes and one that waits for a signal, and joins their values.
func (s workflows) awaitChildren(ctx context.Context, parent string) (string, error) {
	done, waits := parent+"/done", parent+"/waits"
	_, err := jobs.Step(ctx, "split", func(ctx context.Context) (bool, error) {
		return true, errors.Join(s.start(ctx, done, flow{Value: "done"}), s.start(ctx, waits, flow{Stop: "signal"}))
	})
	if err != nil {
		return "", err
	}
	if err := jobs.AwaitJobs(ctx, done, waits); err != nil {
		return "", err
	}
	a, errA := jobs.Result[trail](ctx, s.Node, done)
	b, errB := jobs.Result[trail](ctx, s.Node, waits)
	return a.Value + " " + b.Value, errors.Join(errA, errB)
}

func (s workflows) start(ctx context.Context, id string, f flow, opts ...cluster.SendOption) error {
	return jobs.Start(ctx, s.Node, id, cluster.Any(), f, opts...)
}

func (s workflows) coalesce(ctx context.Context, id string, f flow) error {
	return s.start(ctx, id, f, jobs.Coalesce(), jobs.Label("series", id))
}

// await waits until a job is in the state that ok describes.
func (s workflows) await(ctx context.Context, id string, ok func(jobs.Detail) bool) error {
	return poll(ctx, "job "+id, func() (bool, error) {
		job, err := jobs.Inspect(ctx, s.Node, id)
		if errors.Is(err, jobs.ErrNotFound) { // A child may not have been started yet.
			return false, nil
		}
		return ok(job), err
	})
}

func isSuspended(j jobs.Detail) bool { return j.WaitsFor != "" }
func isDone(j jobs.Detail) bool      { return j.State == jobs.Done }
func isDead(j jobs.Detail) bool      { return j.DeadLetter != 0 }
func isHolding(j jobs.Detail) bool   { return string(j.Progress) == `"holding"` }

// suspend leaves jobs that continue only when resume is called. Their IDs begin with prefix.
func (s workflows) suspend(ctx context.Context, prefix string) error {
	return errors.Join(
		s.start(ctx, prefix+"signals", flow{Stop: "signals"}),
		s.start(ctx, prefix+"paged", flow{Stop: "signal", Paged: true}),
		jobs.Start(ctx, s.Node, prefix+"keyed", cluster.Key("flow"), flow{Stop: "signal"}),
		jobs.Start(ctx, s.Node, prefix+"in a lane", cluster.Lane("flow"), laneFlow{flow{Stop: "signal"}}),
		s.start(ctx, prefix+"parent", flow{Stop: "children"}),
		s.start(ctx, prefix+"tree", flow{Stop: "children"}),
		s.start(ctx, prefix+"dead", flow{Stop: "dead", Paged: true}),
		s.start(ctx, prefix+"backoff", flow{Stop: "backoff"}),
		s.start(ctx, prefix+"reusable", flow{Value: "1"}, jobs.Reusable()),
		s.coalesce(ctx, prefix+"series", flow{Stop: "signal"}),
		s.coalesce(ctx, prefix+"growing series", flow{Stop: "signal"}),
		s.coalesce(ctx, prefix+"dead series", flow{Stop: "dead", Value: "1"}),

		s.awaitAll(ctx, prefix, isSuspended, "signals", "paged", "keyed", "in a lane", "parent", "parent/waits", "tree",
			"tree/waits", "series", "growing series"),
		s.awaitAll(ctx, prefix, isDone, "parent/done", "tree/done", "reusable"),
		s.awaitAll(ctx, prefix, isDead, "dead", "dead series"),
		s.await(ctx, prefix+"backoff", func(j jobs.Detail) bool { return j.Error == "busy" }),
		awaitBackoff(ctx, s.service, cluster.QueuedFilter{ID: prefix + "backoff"}),

		jobs.Signal(ctx, s.Node, prefix+"signals", "early", "early"),
		s.coalesce(ctx, prefix+"series", flow{Value: "2"}),
		s.coalesce(ctx, prefix+"series", flow{Value: "3"}),
		s.coalesce(ctx, prefix+"growing series", flow{Value: "2"}),
	)
}

func (s workflows) awaitAll(ctx context.Context, prefix string, ok func(jobs.Detail) bool, ids ...string) (err error) {
	for _, id := range ids {
		err = errors.Join(err, s.await(ctx, prefix+id, ok))
	}
	return err
}

// resume finishes the jobs of suspend. Its argument is their prefix, a space, and the author of their first steps, who
// must not run them any more.
func (s workflows) resume(ctx context.Context, argument string) error {
	prefix, author, _ := strings.Cut(argument, " ")
	signal := func(id string) error { return jobs.Signal(ctx, s.Node, prefix+id, "go", "go") }
	expect := func(id, value string) error { return s.expectResumed(ctx, prefix+id, author, value) }
	if err := jobs.Signal(ctx, s.Node, prefix+"signals", "early", "other"); !errors.Is(err, cluster.ErrDuplicate) {
		return fmt.Errorf("a second value for a stored signal: %w", err)
	}
	return errors.Join(
		s.coalesce(ctx, prefix+"growing series", flow{Value: "3"}),
		s.start(ctx, prefix+"reusable", flow{Value: "2"}, jobs.Reusable()),
		signal("signals"), signal("paged"), signal("keyed"), signal("in a lane"), signal("parent/waits"),
		signal("series"), signal("growing series"),
		jobs.Retry(ctx, s.Node, prefix+"dead"),
		jobs.Retry(ctx, s.Node, prefix+"dead series"),
		jobs.Retry(ctx, s.Node, prefix+"backoff"),
		jobs.CancelWithChildren(ctx, s.Node, prefix+"tree"),

		expect("signals", "go early"), expect("paged", "go"), expect("keyed", "go"), expect("in a lane", "go"),
		expect("parent", "done go"), expect("dead", ""), expect("dead series", "1"), expect("backoff", ""),
		s.expectValue(ctx, prefix+"reusable", "2"),
		s.expectTwoRuns(ctx, prefix+"series", "3"),
		s.expectTwoRuns(ctx, prefix+"growing series", "3"),
		s.await(ctx, prefix+"tree/waits", func(j jobs.Detail) bool { return j.State == jobs.Canceled && j.Parent == prefix+"tree" }),
	)
}

// result waits for a job. It gives up before a parent that was not woken would look for its children by itself.
func (s workflows) result(ctx context.Context, id string) (trail, error) {
	ctx, cancel := context.WithTimeout(ctx, 50*time.Second)
	defer cancel()
	got, err := jobs.Result[trail](ctx, s.Node, id)
	if err != nil {
		return got, fmt.Errorf("job %s: %w: %s", id, err, s.describe(context.WithoutCancel(ctx), id))
	}
	return got, nil
}

// describe returns the history of a job, and that of the job that it waits for.
func (s workflows) describe(ctx context.Context, id string) string {
	job, err := jobs.Inspect(ctx, s.Node, id)
	if err != nil {
		return err.Error()
	}
	data, _ := json.Marshal(job)
	if awaited, ok := strings.CutPrefix(job.WaitsFor, "job "); ok {
		return string(data) + ", which waits for " + s.describe(ctx, awaited)
	}
	return string(data)
}

func (s workflows) expectValue(ctx context.Context, id, value string) error {
	got, err := s.result(ctx, id)
	if err == nil && got.Value != value {
		return fmt.Errorf("job %s: got the value %q, want %q", id, got.Value, value)
	}
	return err
}

// expectResumed checks that the first half of a job's steps were not executed again.
func (s workflows) expectResumed(ctx context.Context, id, author, value string) error {
	got, err := s.result(ctx, id)
	if err != nil {
		return err
	}
	half := len(got.Authors) / 2
	kept := half > 0 && slices.Equal(got.Authors[:half], slices.Repeat([]string{author}, half))
	if !kept || slices.Contains(got.Authors[half:], author) || got.Value != value {
		return fmt.Errorf("job %s: got %+v, want the value %q and the first half of the steps from %s", id, got, value, author)
	}
	return nil
}

// expectTwoRuns checks that all later starts of a coalesced job were merged into one run, which followed the first.
func (s workflows) expectTwoRuns(ctx context.Context, id, value string) error {
	if err := s.expectValue(ctx, id, value); err != nil {
		return err
	}
	page, err := jobs.List(ctx, s.Node, jobs.Filter{Labels: map[string]string{"series": id}, State: jobs.Done})
	if err != nil || len(page.Jobs) != 2 {
		return fmt.Errorf("runs of %s: %+v, %w", id, page.Jobs, err)
	}
	return s.expectValue(ctx, page.Jobs[0].ID, value) // The latest update comes first.
}

// fill leaves the jobs that only a holding node can stop, and those that are merely looked up later.
func (s workflows) fill(ctx context.Context, _ string) error {
	var errs []error
	for i := range indexedJobs {
		errs = append(errs, jobs.Start(ctx, s.Node, fmt.Sprint("indexed ", i), cluster.Any(), flow{},
			jobs.Label("third", fmt.Sprint(i%3)), cluster.After(never)))
	}
	return errors.Join(append(errs,
		s.start(ctx, "sleep", flow{Stop: "sleep"}),
		s.start(ctx, "long sleep", flow{Stop: "long sleep"}),
		s.start(ctx, "timeout", flow{Stop: "timeout"}),
		s.start(ctx, "running", flow{Stop: "hang", Paged: true}),
		s.coalesce(ctx, "running series", flow{Stop: "hang"}),
		s.start(ctx, "deleted", flow{Value: "1"}),
		s.start(ctx, "canceled and deleted", flow{}, cluster.After(never)),

		s.awaitAll(ctx, "", func(j jobs.Detail) bool { return isSuspended(j) || isHolding(j) }, "sleep", "long sleep", "timeout"),
		s.awaitAll(ctx, "", isHolding, "running", "running series"),
		s.await(ctx, "deleted", isDone),

		s.coalesce(ctx, "running series", flow{Value: "2"}),
		jobs.Delete(ctx, s.Node, "deleted"),
		jobs.Cancel(ctx, s.Node, "canceled and deleted"),
		jobs.Delete(ctx, s.Node, "canceled and deleted"),
	)...)
}

// verify checks and continues what fill has left.
func (s workflows) verify(ctx context.Context, _ string) error {
	errs := []error{
		s.expectResumed(ctx, "sleep", "before", ""),
		s.expectResumed(ctx, "timeout", "before", "expired"),
		s.expectResumed(ctx, "running", "before", ""),
		s.expectTwoRuns(ctx, "running series", "2"),
		s.start(ctx, "deleted", flow{Value: "2"}),
		s.expectValue(ctx, "deleted", "2"),
		jobs.Retry(ctx, s.Node, "indexed 0"),
		s.expectValue(ctx, "indexed 0", ""),
	}
	if err := s.start(ctx, "canceled and deleted", flow{}); cluster.HTTPStatus(err) != http.StatusConflict {
		errs = append(errs, fmt.Errorf("start of a job that was canceled and deleted: %w", err))
	}
	job, err := jobs.Inspect(ctx, s.Node, "long sleep")
	if err != nil || job.WaitsFor != "sleep winter" || time.Until(job.Due) < never-time.Hour || len(job.Timeline) < 3 {
		errs = append(errs, fmt.Errorf("sleeping job: %+v, %w", job, err))
	}
	page, err := jobs.List(ctx, s.Node, jobs.Filter{State: jobs.Waiting, Labels: map[string]string{"third": "1"}, Limit: indexedJobs})
	if err != nil || len(page.Jobs) != indexedJobs/3 {
		errs = append(errs, fmt.Errorf("%d jobs have the label, want %d: %w", len(page.Jobs), indexedJobs/3, err))
	}
	return errors.Join(errs...)
}
