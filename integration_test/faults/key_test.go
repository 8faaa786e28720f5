//go:build long

package faults_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// A NATS server with default settings loses its power, and with it the last messages with keys. (It gets an older copy
// of its files.) The next messages have the same numbers as those, and run.
func TestMessagesWithKeysAfterAPowerCut(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store, old := filepath.Join(dir, "store"), filepath.Join(dir, "old")
	server := natstest.Start(t, natstest.Args("-sd", store))
	ran := make(chan string, 1000)
	n := join(t, server.URL(), "a", func(_ context.Context, m *cluster.Msg[job]) error {
		ran <- m.ID
		return nil
	})
	send := func(what string, count int) {
		t.Helper()
		for i := range count {
			must(t, n.Send(t.Context(), cluster.Key(fmt.Sprint(i%20)), job{}, cluster.ID(fmt.Sprint(what, i))))
		}
		missing := map[string]bool{}
		for i := range count {
			missing[fmt.Sprint(what, i)] = true
		}
		await(t, what+" run", func() bool {
			for len(ran) > 0 {
				delete(missing, <-ran)
			}
			return len(missing) == 0
		})
	}
	send("first", 20)
	server.Kill()
	must(t, os.CopyFS(old, os.DirFS(store)))
	server.Restart(t)
	send("lost", 100)
	server.Kill()
	must(t, os.RemoveAll(store))
	must(t, os.Rename(old, store))
	pass(10 * time.Second) // a machine needs longer to start
	server.Restart(t)
	send("next", 40)
	send("last", 100)
}
