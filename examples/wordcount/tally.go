package main

import (
	"fmt"
	"sync"
	"time"
)

// tally is the coordinator's record of the results. It counts each file once, even if two workers count it.
type tally struct {
	mu          sync.Mutex
	counted     []bool
	left        int // files that are not counted yet
	total       figures
	perNode     map[string]*nodeFigures
	begunOnce   []bool
	redelivered int                     // tasks that were started more than once
	running     map[string]map[int]bool // unfinished tasks, by worker

	killed  time.Time
	victims map[string]bool
	orphans map[int]bool  // unfinished tasks of the victims that have not failed over
	gaveUp  bool          // whether the wait for the orphans has timed out
	moved   int           // tasks that failed over after the kill
	movedIn time.Duration // time from the kill until the last of them started

	quarter chan struct{} // closed when a quarter of the files are counted
	done    chan struct{} // closed when all files are counted and no orphan is left, or if a file cannot be read
	failed  error
	flushed chan struct{} // gets a value when a flush arrives
}

// nodeFigures are the counts of one worker.
type nodeFigures struct {
	figures
	Redelivered int64
}

func newTally(files int) *tally {
	return &tally{
		counted: make([]bool, files), begunOnce: make([]bool, files), left: files,
		perNode: map[string]*nodeFigures{}, running: map[string]map[int]bool{},
		quarter: make(chan struct{}), done: make(chan struct{}), flushed: make(chan struct{}),
	}
}

// begun records that a worker has started a task.
func (t *tally) begun(b taskBegun, node string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b.File < 0 || b.File >= len(t.counted) || t.over() {
		return
	}
	if t.begunOnce[b.File] {
		t.redelivered++
		t.node(node).Redelivered++
		if t.victims != nil && !t.victims[node] {
			delete(t.orphans, b.File)
			t.moved++
			t.movedIn = now.Sub(t.killed)
			t.finish()
		}
	}
	t.begunOnce[b.File] = true
	if t.counted[b.File] {
		return
	}
	if t.running[node] == nil {
		t.running[node] = map[int]bool{}
	}
	t.running[node][b.File] = true
}

// count adds a result. It returns false if the file was counted before.
func (t *tally) count(r taskCounted, node string) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.File < 0 || r.File >= len(t.counted) || t.counted[r.File] || t.over() {
		return false
	}
	if r.Err != "" {
		t.failed = fmt.Errorf("cannot read a file: %s", r.Err)
		close(t.done)
		return true
	}
	t.counted[r.File] = true
	for _, files := range t.running {
		delete(files, r.File)
	}
	delete(t.orphans, r.File)
	t.total.add(r.Figures)
	t.node(node).add(r.Figures)
	t.left--
	if t.left == len(t.counted)-max(len(t.counted)/4, 1) {
		close(t.quarter)
	}
	t.finish()
	return true
}

// over reports whether done is closed. The caller holds t.mu.
func (t *tally) over() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// finish closes done if nothing is left to do. The caller holds t.mu.
func (t *tally) finish() {
	if t.left == 0 && (t.victims == nil || t.gaveUp || t.taken()) {
		close(t.done)
	}
}

// taken reports whether all tasks of the victims have failed over. The caller holds t.mu.
func (t *tally) taken() bool { return t.moved > 0 && len(t.orphans) == 0 }

// giveUp stops waiting for the tasks of the victims.
func (t *tally) giveUp() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over() || t.taken() {
		return
	}
	t.gaveUp = true
	t.movedIn = time.Since(t.killed)
	t.finish()
}

func (t *tally) node(id string) *nodeFigures {
	n := t.perNode[id]
	if n == nil {
		n = &nodeFigures{}
		t.perNode[id] = n
	}
	return n
}

// idle reports whether any of the workers has no running task.
func (t *tally) idle(nodes []string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range nodes {
		if len(t.running[id]) == 0 {
			return true
		}
	}
	return false
}

// orphan records the tasks of workers that are about to be killed, which must then fail over. It returns false
// if any of the workers has no running task.
func (t *tally) orphan(victims []string, now time.Time) bool {
	if t.idle(victims) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.killed = now
	t.orphans, t.victims = map[int]bool{}, map[string]bool{}
	for _, id := range victims {
		t.victims[id] = true
		for file := range t.running[id] {
			t.orphans[file] = true
		}
	}
	return true
}
