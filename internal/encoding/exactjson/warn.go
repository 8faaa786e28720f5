package exactjson

import (
	"log/slog"
	"sync"

	"github.com/catga/catga-go/internal/risk"
)

// maxWarnings limits the fields that one callback reports, because their names can come from stored data.
const maxWarnings = 100

// WarnSkipped returns an onSkip callback for [Marshal] that logs one warning per field.
func WarnSkipped(log *slog.Logger) func(field string) {
	return warnOnce(log,
		`JSON does not store this field: export it under a unique name, or tag it json:"-" if that is intended`)
}

// WarnDropped returns an onDrop callback for [Merge] that logs one warning per field.
func WarnDropped(log *slog.Logger) func(path string) {
	return warnOnce(log, "an update drops a stored field that this program does not know, "+
		"or leaves it behind when its value moves: deploy a new field to all nodes before using it")
}

func warnOnce(log *slog.Logger, message string) func(field string) {
	var mu sync.Mutex
	warned := map[string]bool{}
	return func(field string) {
		mu.Lock()
		first := !warned[field] && len(warned) < maxWarnings
		if first {
			warned[field] = true
		}
		mu.Unlock()
		if first {
			log.Warn(message, "field", field, risk.Attr())
		}
	}
}
