// Package tiered has a test of each kind, which records that it has run. The tests of tools/flaky run them.
package tiered

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestScenario(t *testing.T) {
	t.Run("subtest", func(t *testing.T) { run(t, "scenario", natstest.Scenario) })
}

func TestHeavy(t *testing.T) { run(t, "heavy", natstest.Heavy) }

func TestQuick(t *testing.T) { run(t, "quick", func(testing.TB) {}) }

func TestSlow(t *testing.T) { run(t, "slow", natstest.Slow) }

func Example() {
	fmt.Println(record("example"))
	// Output: <nil>
}

func run(t *testing.T, name string, mark func(testing.TB)) {
	mark(t)
	if name == os.Getenv("LATE") && !strings.Contains(readHistory(), name) {
		natstest.Latef(t, "the first run is too slow")
	}
	if err := record(name); err != nil {
		t.Error(err)
	}
}

// record appends the name to the file HISTORY. The test that FAIL names fails in its first run, and the test that LEAK
// names leaves a goroutine behind.
func record(name string) error {
	history := readHistory()
	if err := os.WriteFile(os.Getenv("HISTORY"), []byte(history+name+"\n"), 0o600); err != nil {
		return err
	}
	if name == os.Getenv("LEAK") {
		go func() { select {} }()
	}
	if name == os.Getenv("FAIL") && !strings.Contains(history, name) {
		return fmt.Errorf("scripted failure of %s", name)
	}
	return nil
}

func readHistory() string {
	history, _ := os.ReadFile(os.Getenv("HISTORY")) // The file is missing in the first run.
	return string(history)
}
