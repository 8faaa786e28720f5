package integration_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// The test is not parallel because it replaces os.Stderr.
func TestWarningsAboutDataNeedNoLogger(t *testing.T) {
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer stderr.Close()
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		original := os.Stderr
		os.Stderr = stderr
		node, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
		os.Stderr = original
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		cluster.Handle(node, func(context.Context, *cluster.Msg[document]) error { return nil })
		if err := node.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
		node.Config().Log.With("some", "context").Error("an ordinary problem")
		for _, text := range []string{"first", "second"} {
			if err := node.Send(t.Context(), cluster.Any(), document{Text: text}, cluster.Unique("same")); err != nil {
				t.Fatal(err)
			}
		}
	})
	got, err := os.ReadFile(stderr.Name())
	if err != nil {
		t.Fatal(err)
	}
	if text := string(got); strings.Count(text, "\n") != 1 || !strings.Contains(text, "dropped as a duplicate") {
		t.Errorf("stderr has %q, want only the warning about the dropped message", text)
	}
}
