package sql_test

import (
	"database/sql"
	"os/exec"
	"path/filepath"
	"testing"

	_ "github.com/mattn/go-sqlite3"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// TestTablesOfTheReleaseAreUsed crashes a node that has committed an order without acknowledging its message, and that
// has more orders in its outbox. A node of the other version must send those, and recognize the first one in the inbox.
func TestTablesOfTheReleaseAreUsed(t *testing.T) {
	natstest.Scenario(t)
	build := func(commit string, tags ...string) string {
		t.Helper()
		tree, err := releasetest.Root()
		if commit != "" {
			tree, err = releasetest.Checkout(commit)
		}
		if err != nil {
			t.Fatal(err)
		}
		w, err := releasetest.NewWorkspace(t.TempDir(), tree, ".")
		if err != nil {
			t.Fatal(err)
		}
		bin, err := w.Build("testdata/released", tags...)
		if err != nil {
			t.Fatal(err)
		}
		return bin
	}
	second, third, current := build(releasetest.Second), build(releasetest.Third, "third"), build("", "third")
	for name, c := range map[string]struct{ before, after, release string }{
		"from " + releasetest.Second:    {second, current, "second"},
		"back to " + releasetest.Second: {current, second, "second"},
		"from " + releasetest.Third:     {third, current, "third"},
		"back to " + releasetest.Third:  {current, third, "third"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := natstest.Start(t).URL()
			dsn := "file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate&_busy_timeout=10000&_journal_mode=WAL"
			db, err := sql.Open("sqlite3", dsn)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			if _, err := db.ExecContext(t.Context(), "CREATE TABLE effects (id INTEGER)"); err != nil {
				t.Fatal(err)
			}
			runPhase := func(bin, phase, want string) {
				t.Helper()
				if out, err := exec.CommandContext(t.Context(), bin, phase, url, dsn, c.release).CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", phase, err, out)
				}
				var got string
				err := db.QueryRowContext(t.Context(), "SELECT group_concat(id ORDER BY rowid) FROM effects").Scan(&got)
				if err != nil || got != want {
					t.Fatalf("%s: the orders are %s, want %s (%v)", phase, got, want, err)
				}
			}
			runPhase(c.before, "before", "1")
			runPhase(c.after, "after", "1,2,3,4,5,6")
		})
	}
}
