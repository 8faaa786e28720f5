package verdict

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// TestMain turns the test binary into a worker that misbehaves as BEHAVIOR says.
func TestMain(m *testing.M) {
	behavior := os.Getenv("BEHAVIOR")
	if behavior == "" {
		goleak.VerifyTestMain(m)
	}
	fmt.Print("first line\n\n")
	switch behavior {
	case "pass":
		fmt.Println(Prefix + "{}")
	case "violate":
		fmt.Println(Prefix + `{"Violations":[{"Rule":"order"}]}`)
	case "panic":
		panic("scripted")
	case "fail after the verdict":
		fmt.Println(Prefix + "{}")
		os.Exit(66)
	case "hang":
		time.Sleep(time.Hour) // The test ends this process.
	}
}

func TestOnlyAVerdictIsAPass(t *testing.T) {
	for behavior, want := range map[string]string{
		"pass":                   "",
		"violate":                "order",
		"panic":                  Crash,
		"exit without a verdict": Crash,
		"fail after the verdict": Crash,
		"hang":                   Hang,
	} {
		t.Run(behavior, func(t *testing.T) {
			t.Parallel()
			worker := Worker{Binary: os.Args[0], Env: []string{"BEHAVIOR=" + behavior}}
			if want == Hang {
				worker.Patience = 100 * time.Millisecond
			}
			v, err := worker.Run(t.Context(), program.Program{})
			if err != nil {
				t.Fatal(err)
			}
			var got strings.Builder
			for _, violation := range v.Violations {
				got.WriteString(violation.Rule)
			}
			if got.String() != want {
				t.Errorf("the violations are %v, want %q", v.Violations, want)
			}
			if want != Hang && v.History[0] != "first line" {
				t.Errorf("the history is %q", v.History)
			}
		})
	}
}
