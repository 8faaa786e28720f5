package jobs

import (
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// deferredWrites holds the checkpoints that need no write of their own, until they are stored with the run's next one.
type deferredWrites struct {
	mu       sync.Mutex
	known    map[string]bool        // the children of this and earlier runs
	children []jobrecord.Checkpoint // the new children of this run
	stored   int                    // how many of those have been stored
	steps    []deferredStep         // in the order in which they must be stored
}

type deferredStep struct {
	key  string
	data json.RawMessage
}

func (d *deferredWrites) addChild(id string, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.known == nil {
		d.known = map[string]bool{}
	}
	if !d.known[id] {
		d.known[id] = true
		d.children = append(d.children, jobrecord.Checkpoint{Name: id, At: now.UnixMilli()})
	}
}

// addEarlierChildren registers the children of earlier runs. It must be called before the handler starts.
func (d *deferredWrites) addEarlierChildren(children []jobrecord.Checkpoint) {
	if len(children) > 0 {
		d.known = make(map[string]bool, len(children))
	}
	for _, c := range children {
		d.known[c.Name] = true
	}
}

func (d *deferredWrites) hasChild(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.known[id]
}

func (d *deferredWrites) listChildren() []jobrecord.Checkpoint {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.children)
}

func (d *deferredWrites) addStep(key string, data json.RawMessage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.steps = append(d.steps, deferredStep{key, data})
}

func (d *deferredWrites) hasSteps() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.steps) > 0
}

// nextBatch returns about batchedBytes of the checkpoints that are not stored yet, and reports whether there are more.
func (d *deferredWrites) nextBatch() (batch jobrecord.Checkpoints, more bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	size := 0
	for _, s := range d.steps {
		if size >= batchedBytes {
			return batch, true
		}
		if batch.Steps == nil {
			batch.Steps = map[string]json.RawMessage{}
		}
		batch.Steps[s.key] = s.data
		size += len(s.key) + len(s.data)
	}
	for _, c := range d.children[d.stored:] {
		if size >= batchedBytes {
			return batch, true
		}
		batch.Children = append(batch.Children, c)
		size += c.EstimateSize()
	}
	return batch, false
}

// markStored removes the checkpoints that a write has included.
func (d *deferredWrites) markStored(c jobrecord.Checkpoints) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stored += len(c.Children)
	for len(d.steps) > 0 && c.Steps[d.steps[0].key] != nil {
		d.steps = d.steps[1:]
	}
}
