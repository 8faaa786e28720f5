package provision

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

func TestHeadroomOfAStoreIsNoDifferenceFromItsChosenSize(t *testing.T) {
	for maxBytes, wantsWarning := range map[int64]bool{1201: false, 2000: true} {
		var log strings.Builder
		var a provisioner
		a.Log = slog.New(slog.NewTextHandler(&log, nil))
		a.Configure = Limits{MaxBytes: 1000}.Apply

		metadata := map[string]string{wire.StoreLimitMetadata: "1000/1201"}
		a.warnIfLimitsDiffer(jetstream.StreamConfig{MaxBytes: maxBytes, Metadata: metadata})
		if hasWarned := log.Len() > 0; hasWarned != wantsWarning {
			t.Errorf("a limit of %d bytes logs %q, want a warning: %t", maxBytes, log.String(), wantsWarning)
		}
	}
}
