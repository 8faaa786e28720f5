//go:build long

package released_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// rows is the job of testdata/steps.
type rows struct{ Steps int }

func (rows) Kind() string { return "rows" }

var stepsProgram = sync.OnceValues(func() (string, error) { return second.build("testdata/steps") })

// startSteps runs testdata/steps of the second release. count returns how often its ledger contains a text.
func startSteps(t *testing.T, url string, starts ...string) (kill func(), count func(text string) int) {
	t.Helper()
	return startStepsOf(t, must(t, stepsProgram), url, starts...)
}

// startStepsOf is startSteps for any build of the program.
func startStepsOf(t *testing.T, program, url string, starts ...string) (kill func(), count func(text string) int) {
	t.Helper()
	ledger := filepath.Join(t.TempDir(), "ledger")
	cmd := exec.CommandContext(t.Context(), program, append([]string{"old", url, ledger}, starts...)...)
	cmd.Stderr = t.Output()
	return natstest.Spawn(t, cmd).Kill, func(text string) int {
		data, _ := os.ReadFile(ledger) // The program may not have created it yet.
		return strings.Count(string(data), text)
	}
}

// joinSteps joins a current node that runs the steps of rows, and then sleeps.
func joinSteps(t *testing.T, url string, executed *atomic.Int64) *cluster.Node {
	t.Helper()
	n, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop", Node: "new"})
	if err != nil {
		t.Fatal(err)
	}
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[rows]) (string, error) {
		for i := range m.Body.Steps {
			_, err := jobs.Step(ctx, fmt.Sprint(i), func(context.Context) (string, error) {
				executed.Add(1)
				return strings.Repeat(rand.Text(), 20), nil
			})
			if err != nil {
				return "", err
			}
		}
		return m.ID, jobs.Sleep(ctx, "added", 1)
	})
	t.Cleanup(func() { _ = n.Close() })
	if err := n.Join(bounded(t)); err != nil {
		t.Fatal(err)
	}
	return n
}

// TestJobsStoredByARelease resumes jobs that the second release has left in every state, with a handler that also waits.
func TestJobsStoredByARelease(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	srv := natstest.Start(t)
	halfway := func(how string) string { return fmt.Sprintf(`%s={"Steps":100,"StopAt":50,"Stop":%q}`, how, how) }
	kill, count := startSteps(t, srv.URL(), `done={"Steps":100}`, halfway("reject"), halfway("hang"), halfway("retry"), halfway("dead"))
	natstest.Eventually(t, "the release has run its jobs", func() bool { return count("stopped hang")*count("stopped retry") > 0 })
	observer, err := cluster.New(natstest.Dial(t, srv.URL()), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer observer.Close()
	if err := observer.Observe(bounded(t)); err != nil {
		t.Fatal(err)
	}
	for id, code := range map[string]int{"done": 0, "reject": 409, "dead": 500} {
		natstest.Eventually(t, id+" has ended", func() bool {
			j, _ := jobs.Get(t.Context(), observer, id)
			return j.State.Ended() && j.Code == code
		})
	}
	var letter cluster.DeadLetter
	natstest.Eventually(t, "the dead letter is stored", func() bool {
		for letter, err = range observer.DeadLetters().List(t.Context(), "rows") {
			return err == nil
		}
		return false
	})
	kill()
	for state, want := range map[jobs.State]int{"": 5, jobs.Failed: 2, jobs.Done: 1} {
		if page, err := jobs.List(bounded(t), observer, jobs.Filter{Kind: "rows", State: state}); err != nil || len(page.Jobs) != want {
			t.Errorf("the list of state %q has %d jobs, want %d (%v)", state, len(page.Jobs), want, err)
		}
	}
	if d, err := jobs.Inspect(bounded(t), observer, "dead"); err != nil || d.DeadLetter != letter.Seq || len(d.Timeline) != 50+1 {
		t.Errorf("the failed job has dead letter %d and %d events (%v)", d.DeadLetter, len(d.Timeline), err)
	}

	var executed atomic.Int64
	n := joinSteps(t, srv.URL(), &executed)
	if err := n.DeadLetters().Replay(bounded(t), letter.Seq); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"done", "hang", "retry", "dead"} {
		natstest.Eventually(t, id+" is done", func() bool {
			got, _ := jobs.Result[string](bounded(t), n, id)
			return got == id
		})
	}
	if executed.Load() != 3*50 {
		natstest.Violationf(t, "%d steps were executed for three jobs with 50 steps left", executed.Load())
	}
}
