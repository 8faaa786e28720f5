//go:build long

package released_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/catga/catga-go/internal/releasetest"
)

// TestExamplesOfThePreviousReleaseCompile builds them against the working tree, as a user does who has copied one and updates
// Catga. TestManualOfThePreviousReleaseCompiles in internal/rules does the same for the manual.
func TestExamplesOfThePreviousReleaseCompile(t *testing.T) {
	t.Parallel()
	root := must(t, releasetest.Root)
	release := must(t, func() (string, error) { return releasetest.Checkout(releasetest.Previous) })
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(release, "examples"))); err != nil {
		t.Fatal(err)
	}

	for _, args := range [][]string{
		{"mod", "edit", "-replace=" + releasetest.Module + "=" + root},
		{"build", "-mod=mod", "./..."},
		{"test", "-mod=mod", "-vet=off", "-c", "-o", os.DevNull, "./patterns"}, // The recipes are in test files.
	} {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %v: %v\n%s", args, err, out)
		}
	}
}
