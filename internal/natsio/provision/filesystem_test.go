//go:build unix

package provision

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestDirectoryThatTheServerCannotCreateIsRecognized(t *testing.T) {
	dir := t.TempDir()
	js, err := jetstream.New(natstest.Dial(t, natstest.Start(t, natstest.Args("-sd", dir)).URL()))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
		t.Fatal(err)
	}
	streams := filepath.Join(dir, "jetstream", "$G", "streams")

	// A dangling link keeps the server from creating the directory.
	_, _, unportable := wire.ProbeConsumers("a")
	if err := os.Symlink("missing", filepath.Join(streams, "S", "obs", unportable)); err != nil {
		t.Fatal(err)
	}
	if !rejectsWindowsNames(t.Context(), js, "S", "a") {
		t.Error("the failure to store a consumer was not recognized")
	}

	if err := os.Symlink("missing", filepath.Join(streams, "T")); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "T"}); !isTransient(err) {
		t.Errorf("the failure to store a stream was not recognized: %v", err)
	}
}
