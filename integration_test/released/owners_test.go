//go:build long

package released_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestVersionsShareTasks runs a Spread on one node of each version. Its tasks move when a node joins, leaves, or becomes
// unready, and never run on both.
func TestVersionsShareTasks(t *testing.T) {
	directions(t, func(t *testing.T, from, to string, api api) {
		url := startServer(t, from)
		join := func(bin, id string) *process {
			p := start(t, bin, spec{ID: id, URL: url, API: api})
			p.await(t, "joined")
			return p
		}
		a := join(from, "a")
		prepareRollback(t, url)
		awaitTasks(t, []*process{a})
		b := join(to, "b")
		awaitTasks(t, []*process{a, b})

		b.leave(t)
		a.run(t, "offline", "b")
		awaitTasks(t, []*process{a})
		returned := join(to, "b")
		handled(t, []task{{"b", "job", "offline"}}, returned)
		awaitTasks(t, []*process{a, returned})

		a.run(t, "unready")
		awaitTasks(t, []*process{returned}, a)
		log := mergeLogs(a, b, returned)
		checkTaskFences(t, log)
		checkTaskOverlaps(t, log)
	})
}

// awaitTasks waits until all nodes agree on the owner of each task, every task runs there and nowhere else, and each of
// the busy nodes has a task.
func awaitTasks(t *testing.T, busy []*process, idle ...*process) {
	t.Helper()
	nodes := slices.Concat(busy, idle)
	for ctx := bounded(t); ; time.Sleep(50 * time.Millisecond) { // No event says that a view has changed.
		var views [][]string
		var running []string
		isShared := true
		for _, p := range nodes {
			p.do(t, "owners")
			views = append(views, slices.Sorted(strings.FieldsSeq(p.await(t, "owners"))))
			p.await(t, "did")
			tasks := p.listTasks()
			running = append(running, tasks...)
			isShared = isShared && (len(tasks) > 0) == slices.Contains(busy, p)
		}
		slices.Sort(running)
		differs := func(view []string) bool { return !slices.Equal(view, running) }
		if isShared && !slices.ContainsFunc(views, differs) {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("the running tasks are %v, and the nodes expect %v", running, views)
		}
	}
}

// listTasks returns the tasks that are running according to the log of a process, as KEY=NODE.
func (p *process) listTasks() []string {
	running := map[string]bool{}
	for _, e := range p.log {
		switch e.What {
		case "task began":
			running[e.Kind+"="+p.id] = true
		case "task ended":
			delete(running, e.Kind+"="+p.id)
		}
	}
	return slices.Collect(maps.Keys(running))
}

// mergeLogs returns the events of several processes in the order of their times.
func mergeLogs(nodes ...*process) (log []event) {
	for _, p := range nodes {
		log = append(log, p.log...)
	}
	slices.SortStableFunc(log, func(a, b event) int { return a.At.Compare(b.At) })
	return log
}

// checkTaskFences checks that every run of a task has a higher fencing token than the previous one.
func checkTaskFences(t *testing.T, log []event) {
	t.Helper()
	fences := map[string]int{}
	for _, e := range log {
		if e.What != "task began" {
			continue
		}
		fence := number(t, e.Text)
		if fence <= fences[e.Kind] {
			t.Errorf("task %s: the fencing token %d follows %d", e.Kind, fence, fences[e.Kind])
		}
		fences[e.Kind] = fence
	}
}

// checkTaskOverlaps checks that no task began before its previous run had ended. No process of the log may have been killed.
func checkTaskOverlaps(t *testing.T, log []event) {
	t.Helper()
	running := map[string]bool{}
	for _, e := range log {
		switch e.What {
		case "task began":
			if running[e.Kind] {
				t.Errorf("task %s runs on two nodes at %v", e.Kind, e.At)
			}
			running[e.Kind] = true
		case "task ended":
			running[e.Kind] = false
		}
	}
}
