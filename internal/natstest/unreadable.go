package natstest

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// BreakBlocks makes the server whose store is in dir fail to open the blocks of a stream, until the result is called.
// It has no effect on a block that the server keeps open, as it does after a write.
func BreakBlocks(t testing.TB, dir, stream string) (restore func()) {
	t.Helper()
	blocks, _ := filepath.Glob(filepath.Join(dir, "*", "*", "streams", stream, "msgs", "*.blk"))
	if len(blocks) == 0 {
		t.Fatalf("stream %s has no blocks in %s", stream, dir)
	}

	runtime.GC() // The server caches a block through a weak pointer.

	// The server would take a missing file for lost data, and permissions do not stop root. A link to itself fails to open.
	for _, block := range blocks {
		if err := errors.Join(os.Rename(block, block+".aside"), os.Symlink(block, block)); err != nil {
			t.Fatal(err)
		}
	}
	return func() {
		for _, block := range blocks {
			if err := os.Rename(block+".aside", block); err != nil {
				t.Fatal(err)
			}
		}
	}
}
