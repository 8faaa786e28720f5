package integrity

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
)

func TestUnknownServerGetsOneWarningWithTheRemedy(t *testing.T) {
	var log strings.Builder
	s := &Store{spec: instance.Spec{Loud: slog.New(slog.NewTextHandler(&log, nil))}, report: &filestore.Report{}}
	for range 2 { // A start can check its store several times.
		report := &filestore.Report{Copies: map[string]*filestore.Copy{}, Disabled: natsimpl.ListDisabledProtections(natsimpl.Unknown)}
		s.logDoubts(report)
		s.report = report
	}

	if got := strings.Count(log.String(), "level=WARN"); got != 1 {
		t.Errorf("got %d warnings, want 1", got)
	}
	for _, want := range []string{"checksums", "deleted keys can return", "interrupted batches", "interrupted changes", "go mod edit"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("got the warning %q, want it to mention %q", log.String(), want)
		}
	}
}
