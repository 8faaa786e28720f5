package jobs

import (
	"context"
	"slices"
	"sync"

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
	if r == nil || r.undo.currentPhase() == phaseReplay {
		return
	}
	data, err := exactjson.Marshal(v, r.warnSkipped)
	if err != nil {
		r.warnProgressDropped(err)
		return
	}
	r.replay.mu.Lock()
	defer r.replay.mu.Unlock()
	if len(r.replay.ahead) > 0 {
		r.replay.held = &data
	} else {
		r.progress.Store(&data)
	}
}

// replayTracker holds back the progress of a handler until it has caught up with earlier runs.
type replayTracker struct {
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
func (t *replayTracker) load(j *record, finished []jobrecord.Checkpoint) {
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
func (t *replayTracker) pass(typ jobrecord.CheckpointType, keys ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.held = nil
	t.ahead = slices.DeleteFunc(t.ahead, func(s stage) bool { return s.t == typ && slices.Contains(keys, s.key) })
}

// catchUp ends the replay because the handler does something new. A new version of it may never pass the stored stages.
func (r *run) catchUp() {
	r.replay.mu.Lock()
	defer r.replay.mu.Unlock()
	if r.replay.held != nil {
		r.progress.Store(r.replay.held)
	}
	r.replay.held = nil
	r.replay.ahead = nil
}
