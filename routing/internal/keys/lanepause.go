package keys

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/risk"
)

// Only the dispatcher calls PerLane, and the dispatcher of an older release cannot pause a lane. Its workers therefore call
// the function too, in the background, and report a pause that is being ignored.

// maxUncheckedLanes bounds the lanes that wait for that check. A lane that does not fit is checked with a later message.
const maxUncheckedLanes = 256

// requestPauseCheck passes a lane that an older dispatcher has served to reportIgnoredPauses.
func (w *worker) requestPauseCheck(lane string) {
	select {
	case w.uncheckedLanes <- lane:
	default:
	}
}

// reportIgnoredPauses logs an error for the paused lanes among those of requestPauseCheck, until ctx is canceled.
func (w *worker) reportIgnoredPauses(ctx context.Context) {
	var nextRound, nextLog time.Time
	checked := map[string]bool{}
	for {
		var lane string
		select {
		case lane = <-w.uncheckedLanes:
		case <-ctx.Done():
			return
		}
		now := time.Now()
		if !now.Before(nextRound) {
			nextRound = now.Add(limitRefreshInterval)
			clear(checked)
		}
		if checked[lane] || now.Before(nextLog) {
			continue
		}
		checked[lane] = true
		if callPerLane(w.Kinds[w.kind].Lanes.PerLane, lane).limit.Paused {
			nextLog = now.Add(limitLogInterval)
			w.Log.Error("a paused lane is running, because the dispatcher of its kind runs an older release: "+
				"update all nodes of the kind, or use PauseKind", "kind", w.kind, "lane", lane, risk.Attr())
		}
	}
}

// recordPauses adds the paused lanes to a checkpoint, which names at most limit of them. now is the server's time.
func (s *laneDispatch) recordPauses(state *flow.State, now time.Time, limit int) {
	isPaused := false
	for _, l := range s.lanes {
		// A new dispatcher must not drop the pauses of its predecessor before it has called PerLane.
		inheritsPause := !l.resolved && s.progress.IsPaused(l.hash)
		counts := l.limit.Paused || inheritsPause
		if l.backlog() == 0 || !counts {
			continue
		}
		isPaused = true
		state.PausedMessages += l.backlog()
		if limit > 0 {
			limit--
			state.Paused = state.Paused.Append(l.hash, uint64(l.backlog()))
		}
	}
	if isPaused || s.wasPaused {
		s.pausedUntil = now
	}
	s.wasPaused = isPaused
	state.PausedUntil = s.pausedUntil
}
