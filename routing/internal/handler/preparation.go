package handler

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

// A job reads its record between getting its slot and calling the application, and a tick with SkipIfBusy acquires a lock. If
// the kind is paused during that preparation, the message moves to LATER. Until it has arrived there, a search takes it for a
// running one.

const preparationPollInterval = 2 * time.Millisecond

// BeginPreparation implements jobrun.Run.
func (s *runContext) BeginPreparation() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.ended && !s.isPreparing {
		s.isPreparing = true
		s.runner.preparing.Add(1)
	}
}

// EndPreparation implements jobrun.Run.
func (s *runContext) EndPreparation() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.isPreparing {
		s.isPreparing = false
		s.runner.preparing.Add(-1)
	}
}

// AwaitPostponed waits until the messages that a pause has caught in their preparation are stored again, or ctx is done.
func (r *Runner) AwaitPostponed(ctx context.Context) {
	for r.Paused() && r.preparing.Load() > 0 {
		if !natsio.Sleep(ctx, preparationPollInterval) {
			return
		}
	}
}
