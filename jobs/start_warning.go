package jobs

import (
	"sync"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/risk"
)

// endedWarningInterval is how often a node warns about the ended jobs of one kind and state.
const endedWarningInterval = time.Minute

// warnOfEndedID logs that a start or a send runs nothing.
func (s *store) warnOfEndedID(j *record) {
	suppressed, isDue := s.endedWarnings.admit(j.Kind+" "+string(j.State), s.now())
	if !isDue {
		return
	}
	attrs := []any{"id", j.ID, "kind", j.Kind, "state", string(j.State), "suppressed", suppressed}
	if j.State == jobrecord.Done {
		s.node.Config().Log.Warn("nothing runs, because the job with this ID has ended: "+
			"that is expected if an earlier request is being repeated; "+
			"for new work, use a new ID, or start the ID with jobs.Coalesce or jobs.Reusable", attrs...)
		return
	}
	s.node.Config().Log.Warn("nothing runs, because the job with this ID has ended without success: "+
		"start it with jobs.ReplaceFailed to replace it, or call jobs.Retry to resume a failed job", append(attrs, risk.Attr())...)
}

// warnIfShared logs that a plain message runs an unfinished job which is known to have another one. It cannot be refused,
// because the job's own message has another digest too after its Go type has changed.
func (s *store) warnIfShared(j *record, digest string) {
	if !j.HasDigest(digest) {
		s.node.Config().Log.Warn(
			"job ID is reused for a different message, which does not become a second job: use a new ID for new work",
			"id", j.ID, "kind", j.Kind, risk.Attr())
	}
}

// warningLimiter admits one warning per key and endedWarningInterval.
type warningLimiter struct {
	mu      sync.Mutex
	windows map[string]warningWindow
}

type warningWindow struct {
	began      time.Time
	suppressed int
}

// admit reports whether to log a warning, and how many were suppressed since the last one.
func (l *warningLimiter) admit(key string, now time.Time) (suppressed int, isDue bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.windows[key]
	if now.Sub(w.began) < endedWarningInterval {
		w.suppressed++
		l.windows[key] = w
		return 0, false
	}
	l.windows = jobrecord.WithEntry(l.windows, key, warningWindow{began: now})
	return w.suppressed, true
}
