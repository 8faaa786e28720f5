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

func TestSubtests(t *testing.T) {
	t.Run("first", TestScenario)
	t.Run("second", TestScenario)
}

func TestFakeTime(t *testing.T) { natstest.Bubble(t, followScript) }

// followScript appends the seed to the file HISTORY, and does what the word of SCRIPT for this run says. A word
// can join several actions with +.
func followScript(t *testing.T) {
	history, _ := os.ReadFile(os.Getenv("HISTORY")) // The file is missing in the first run.
	if err := os.WriteFile(os.Getenv("HISTORY"), fmt.Appendln(history, natstest.Seed()), 0o600); err != nil {
		t.Fatal(err)
	}
	word := strings.Fields(os.Getenv("SCRIPT"))[len(strings.Fields(string(history)))]
	for action := range strings.SplitSeq(word, "+") {
		performAction(t, action)
	}
}

func performAction(t *testing.T, action string) {
	switch action {
	case "late":
		natstest.Latef(t, "too slow%s", strings.Repeat("\na line of a long log", 10_000))
	case "setup":
		natstest.SetupFailedf(t, "no server")
	case "fail":
		t.Error("two terms overlap")
	case "cleanup":
		t.Cleanup(func() { t.Error("the messages are out of order") })
	case "never":
		natstest.Eventually(t, "the message arrives", func() bool { return false })
	case "lose":
		natstest.Violationf(t, "a message is lost")
	case "panic":
		panic("a bug")
	case "child-race":
		t.Log("log of a child process:\nWARNING: DATA RACE")
	case "exit":
		os.Exit(3)
	case "leak":
		go func() { select {} }()
	}
}
