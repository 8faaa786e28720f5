package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Each case is what a crash leaves after one more step of replaceStore.
func TestStoreIsReplacedAfterACrash(t *testing.T) {
	staged := stagingDir + "/jetstream/new"
	for _, files := range [][]string{{"jetstream/a", "jetstream/b", staged}, {"jetstream/b", staged}, {staged}, {"jetstream/new"}} {
		crashed := Dir{Path: t.TempDir()}
		for _, name := range files {
			must(0, os.MkdirAll(filepath.Join(crashed.Path, name), 0o700))
		}
		want := Marker{Mode: ModeCluster, Cluster: "test", Server: "a"}
		must(0, crashed.WriteMarker(want.WithMode(ModeGrown)))
		must(0, must(OpenAs(crashed.Path, want)).Close())
		if left := must(os.ReadDir(crashed.Store())); len(left) != 1 || left[0].Name() != "new" {
			t.Errorf("%v became %v", files, left)
		}
	}
}
