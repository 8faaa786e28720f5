package msgstore

import (
	"sync/atomic"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// maxDeclarationWarnings is how often a node logs each of these warnings. A deploy can change a schedule for every tenant.
const maxDeclarationWarnings = 10

// reportReplacement warns if a node that has just started replaces the declaration of another node. That is typical of a deploy,
// whereas a later change is the program's own decision.
func (s *Store) reportReplacement(c Schedule, old read.Message) {
	from := old.Header.Get(wire.HeaderFrom)
	if from == s.Node || !s.isWithinStartupWindow(s.opened) {
		return
	}
	s.warnAboutDeclaration(&s.replacementWarnings,
		"replacing a schedule that another node has declared differently; an @every interval restarts, "+
			"and after a rollback the new schedule stays until a node declares the previous one again",
		"schedule", c.Name, "spec", c.Spec, "previous", old.Header.Get(wire.HeaderSchedule), "declared_by", from)
}

// ReportAWSDialect warns that a schedule probably fires at other times than its author expects.
func (s *Store) ReportAWSDialect(name, spec string) {
	s.warnAboutDeclaration(&s.dialectWarnings,
		"cron expression looks like the AWS dialect, but the first of six fields is the second here, not the minute",
		"schedule", name, "spec", spec, "fix", "remove the last field (the year), and write weekdays as names")
}

// ReportSteppedDay warns that a schedule fires on more days than the same line of a crontab.
func (s *Store) ReportSteppedDay(name, spec string) {
	s.warnAboutDeclaration(&s.dialectWarnings,
		"cron expression fires on every date that matches the day or the weekday, whereas the cron of Linux would require both",
		"schedule", name, "spec", spec,
		"fix", "to require both, keep one of the two fields and check the other in the handler; otherwise write */2 as a range, as in 1-31/2")
}

func (s *Store) warnAboutDeclaration(count *atomic.Int64, msg string, attrs ...any) {
	switch n := count.Add(1); {
	case n < maxDeclarationWarnings:
		s.Log.Warn(msg, attrs...)
	case n == maxDeclarationWarnings:
		s.Log.Warn(msg, append(attrs, "note", "further cases are logged at the level Debug")...)
	default:
		s.Log.Debug(msg, attrs...)
	}
}
