package msgstore

import (
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// maxReplacementWarnings is how often a node logs a replacement as a warning. A deploy can change a schedule for every tenant.
const maxReplacementWarnings = 10

// reportReplacement warns if a node that has just started replaces the declaration of another node. That is typical of a deploy,
// whereas a later change is the program's own decision.
func (s *Store) reportReplacement(c Schedule, old read.Message) {
	from := old.Header.Get(wire.HeaderFrom)
	if from == s.Node || !s.isWithinStartupWindow(s.opened) {
		return
	}

	const msg = "replacing a schedule that another node has declared differently; an @every interval restarts, " +
		"and after a rollback the new schedule stays until a node declares the previous one again"
	attrs := []any{"schedule", c.Name, "spec", c.Spec, "previous", old.Header.Get(wire.HeaderSchedule), "declared_by", from}
	switch n := s.replacementWarnings.Add(1); {
	case n < maxReplacementWarnings:
		s.Log.Warn(msg, attrs...)
	case n == maxReplacementWarnings:
		s.Log.Warn(msg, append(attrs, "note", "further cases are logged at the level Debug")...)
	default:
		s.Log.Debug(msg, attrs...)
	}
}
