//go:build unix

package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestDirIsForThisUserOnly(t *testing.T) {
	natstest.Scenario(t)
	dir := filepath.Join(t.TempDir(), "d")
	start(t, Config{Dir: dir})
	for path, want := range map[string]os.FileMode{
		dir: 0o700, filepath.Join(dir, lockFile): 0o600, filepath.Join(dir, markerFile): 0o600, filepath.Join(dir, storeDir): 0o700,
	} {
		if i, err := os.Stat(path); err != nil || i.Mode().Perm() != want {
			t.Errorf("%s: %v, %v", path, i, err)
		}
	}
}

// A container image built from scratch has no /tmp, and the caller has not chosen any directory that it could correct.
func TestMissingTempDirNamesTMPDIR(t *testing.T) {
	natstest.Scenario(t)
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if _, err := Start(t.Context(), Config{}); !errors.Is(err, ErrDirUnusable) || !strings.Contains(err.Error(), "set TMPDIR") {
		t.Errorf("got %v, want advice to set TMPDIR", err)
	}
}
