package instance

import (
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// What the streams of a cluster have on a disk that gets full does not count against them after a restart.
func TestDiskThatGetsFull(t *testing.T) {
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "1.blk"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(15 << 30); err != nil { // takes no room
		t.Fatal(err)
	}
	if held := dirSize(dir); held != 15<<30 || isSmallDisk(5<<30, held, 6<<30) || !isSmallDisk(5<<30, 0, 6<<30) || isSmallDisk(math.MaxInt64, held, 6<<30) {
		t.Errorf("holds %d", held)
	}
}
