// Package scripted has tests whose outcome in each run is set by the environment. The tests of tools/flaky run them.
package scripted

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestScenario(t *testing.T) {
	natstest.Scenario(t)
	followScript(t)
}

func TestScenarioInSubtest(t *testing.T) { t.Run("scenario", TestScenario) }

func TestOrdinary(t *testing.T) { followScript(t) }

func TestOrdinaryBesideScenario(t *testing.T) {
	t.Run("scenario", func(t *testing.T) { natstest.Scenario(t) })
	t.Run("ordinary", followScript)
}

// followScript appends the seed to the file HISTORY, and does what the word of SCRIPT for this run says.
func followScript(t *testing.T) {
	history, _ := os.ReadFile(os.Getenv("HISTORY")) // The file is missing in the first run.
	if err := os.WriteFile(os.Getenv("HISTORY"), fmt.Appendln(history, natstest.Seed()), 0o600); err != nil {
		t.Fatal(err)
	}
	switch strings.Fields(os.Getenv("SCRIPT"))[len(strings.Fields(string(history)))] {
	case "fail":
		t.Error("scripted failure", strings.Repeat("\na line of a long log", 10_000))
	case "lose":
		natstest.Violationf(t, "a message is lost")
	case "panic":
		panic("a bug")
	case "child-race":
		t.Error("log of a child process:\nWARNING: DATA RACE")
	case "exit":
		os.Exit(3)
	case "leak":
		go func() { select {} }()
	}
}
