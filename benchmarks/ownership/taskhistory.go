package ownership

import (
	"slices"
	"time"
)

// taskHistory holds the runs of each task of a spread.
type taskHistory [][]attempt

// add records an event. The events of one node arrive in order.
func (h taskHistory) add(e event) {
	switch e.Is {
	case begins:
		h[e.ID] = append(h[e.ID], attempt{node: e.node, begin: e.At})
	case ends:
		h.endRun(e.ID, e)
	case killed:
		for task := range h {
			h.endRun(task, e)
		}
	}
}

func (h taskHistory) endRun(task int, e event) {
	for i, run := range h[task] {
		if run.node == e.node && run.end.IsZero() {
			h[task][i].end = e.At
		}
	}
}

func (h taskHistory) listRunningNodes(task int) (nodes []string) {
	for _, run := range h[task] {
		if run.end.IsZero() {
			nodes = append(nodes, run.node)
		}
	}
	return nodes
}

func (h taskHistory) isPlaced(ownerOf func(task int) string) bool {
	for task := range h {
		if !slices.Equal(h.listRunningNodes(task), []string{ownerOf(task)}) {
			return false
		}
	}
	return true
}

func (h taskHistory) findLargestShare() (largest int) {
	shares := map[string]int{}
	for task := range h {
		for _, node := range h.listRunningNodes(task) {
			shares[node]++
			largest = max(largest, shares[node])
		}
	}
	return largest
}

// moves summarizes the restarts of tasks.
type moves struct {
	longestGap time.Duration
	overlaps   int
	needless   int
}

// summarize covers the restarts since a time at which the given node has come or gone.
func (h taskHistory) summarize(since time.Time, changed string) (m moves) {
	for _, runs := range h {
		slices.SortFunc(runs, func(a, b attempt) int { return a.begin.Compare(b.begin) })
		for i := 1; i < len(runs); i++ {
			previous, next := runs[i-1], runs[i]
			if next.begin.Before(since) {
				continue
			}
			if previous.end.IsZero() || next.begin.Before(previous.end) {
				m.overlaps++
			} else {
				m.longestGap = max(m.longestGap, next.begin.Sub(previous.end))
			}
			if (previous.node == changed) == (next.node == changed) {
				m.needless++
			}
		}
	}
	return m
}
