package jobs

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/catga/catga-go/internal/encoding/exactjson"
	"github.com/catga/catga-go/internal/job/jobrecord"
)

// Progress sets [Job.Progress] to the JSON encoding of v, such as a percentage or a status text. It does not block, and
// the latest value becomes visible within a second. ctx must be the handler's context or derived from it.
//
// A handler that resumes passes its stored steps and waits again. The calls that precede those have no effect, so the
// progress does not return to an earlier stage.
//
// A value that cannot be stored, because it is too large or JSON cannot represent it, is dropped with a warning to
// [cluster.Config.Log]. It never fails the job.
func Progress(ctx context.Context, v any) {
	r, _ := ctx.Value(runKey{}).(*run)
	if r == nil || r.control.currentPhase() == phaseReplay {
		return
	}
	data, err := exactjson.Marshal(v, r.warnSkipped)
	if err != nil {
		r.writer.warnProgressDropped(err)
		return
	}
	r.progress.set(data)
}

// progressTracker holds the progress of a handler until it is stored. It releases none before the handler has caught up
// with earlier runs, so the progress of a job never returns to an earlier stage.
type progressTracker struct {
	unstored atomic.Pointer[[]byte] // the latest progress that was released

	mu    sync.Mutex
	ahead []stage // the last step and the last wait of earlier runs, unless the handler has passed them
	held  *[]byte // the latest progress since the last stage that it has passed
}

// stage is a step or a wait. The key of a wait for jobs is the ID of one of them.
type stage struct {
	t   jobrecord.CheckpointType
	key string
}

// load finds out how far earlier runs have got. It must be called before the handler starts.
func (t *progressTracker) load(j *record, finished []jobrecord.Checkpoint) {
	if len(j.Progress) == 0 {
		return
	}
	for _, c := range slices.Backward(finished) {
		if c.Type == jobrecord.TypeStep || c.Type == jobrecord.TypeAny {
			t.ahead = append(t.ahead, stage{c.Type, c.Name})
			break
		}
	}
	switch w := j.Notes.Wait; w.Type {
	case jobrecord.TypeSleep, jobrecord.TypeSignal, jobrecord.TypeAny:
		t.ahead = append(t.ahead, stage{w.Type, w.Name})
	case jobrecord.TypeRetry:
		t.ahead = append(t.ahead, stage{jobrecord.TypeStep, w.Name})
	case jobrecord.TypeJob: // A run of a series waits for its turn outside of the handler.
		if series := jobrecord.SeriesIDOf(j.ID); series == "" || series != jobrecord.SeriesIDOf(w.Name) {
			t.ahead = append(t.ahead, stage{w.Type, w.Name})
		}
	}
}

// pass notes that the handler has got the outcome of a stage.
func (t *progressTracker) pass(typ jobrecord.CheckpointType, keys ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.held = nil
	t.ahead = slices.DeleteFunc(t.ahead, func(s stage) bool { return s.t == typ && slices.Contains(keys, s.key) })
}

func (t *progressTracker) set(data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.ahead) > 0 {
		t.held = &data
	} else {
		t.unstored.Store(&data)
	}
}

// catchUp ends the replay because the handler does something new. A new version of it may never pass the stored stages.
func (t *progressTracker) catchUp() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.held != nil {
		t.unstored.Store(t.held)
	}
	t.held = nil
	t.ahead = nil
}

// pending returns the progress that the next write has to store, or nil.
func (t *progressTracker) pending() *[]byte { return t.unstored.Load() }

// markStored takes a result of pending. A later progress stays pending.
func (t *progressTracker) markStored(data *[]byte) { t.unstored.CompareAndSwap(data, nil) }
