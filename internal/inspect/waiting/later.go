package waiting

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/cron"
	"github.com/catga/catga-go/internal/wire"
)

// InLater describes a message of LATER that is not due yet. It returns false for a schedule and for a dead letter,
// which wait for no handler.
func InLater(c wire.Cluster, stored read.Message) (Message, bool) {
	h := stored.Header
	target := h.Get(wire.HeaderScheduleTarget)
	due, once := cron.At(h.Get(wire.HeaderSchedule))
	if !once || strings.HasPrefix(stored.Subject, c.ScheduleSubject("")) || IsDeadLetter(c, target) {
		return Message{}, false
	}
	m := Message{Seq: stored.Seq, Stored: stored.Time}
	_, m.Kind = wire.ParseDestination(c.Destination(target))
	m.Failures, _ = strconv.Atoi(h.Get(wire.HeaderFailures))
	switch deliveries, _ := strconv.Atoi(h.Get(wire.HeaderDeliveries)); {
	case strings.HasPrefix(stored.Subject, c.Subject(wire.Delayed, wire.BlockedName(""))): // Its destination is full.
	case deliveries > 0: // It is the backup of a delivered message, because a retry resets this count.
		m.Assigned = true
	default:
		m.Due = due
		m.Failure = Failure{ID: meter.TruncateText(h.Get(wire.HeaderID)), Since: cmp.Or(wire.FailingSince(h), stored.Time)}
	}
	return m, true
}

// IsDeadLetter reports whether a subject of LATER is that of a dead letter on its way to DEAD.
func IsDeadLetter(c wire.Cluster, subject string) bool {
	return strings.HasPrefix(c.Destination(subject), wire.DeadLetter.Relative(""))
}
