package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "keep" {
		main() // The gate has passed this binary to go test -exec.
		return
	}
	_ = os.Unsetenv("FLAKY_LOGS") // The logs of scripted failures are not worth keeping.
	m.Run()
}

// TestTiers checks which kinds of tests each command runs, and in which order.
func TestTiers(t *testing.T) {
	t.Chdir("../..")
	t.Setenv("GOWORK", "off")
	for _, c := range []struct{ args, skipHeavy, fail, late, leak, want, wantErr string }{
		{want: "quick"},
		{args: "-run=. -short", want: "quick"},
		{args: "-run=.", want: "scenario heavy quick example"},
		{args: "-tags=long", want: "scenario heavy quick example"},
		{args: "-long", want: "scenario heavy quick slow example"},
		{args: "gate", want: "quick heavy scenario example"},
		{args: "gate", skipHeavy: "github.com/catga/catga-go/internal/natstest/testdata/tiered", want: "quick scenario example"},
		{args: "gate", skipHeavy: "github.com/catga/catga-go/jobs", want: "quick heavy scenario example"},
		{args: "gate", late: "scenario", want: "quick heavy scenario example scenario"},
		{args: "gate", fail: "scenario", want: "quick heavy scenario example", wantErr: "TestScenario failed"},
		{args: "gate", fail: "example", want: "quick heavy scenario example", wantErr: "Example failed"},
		{args: "gate", fail: "quick", want: "quick", wantErr: "TestQuick failed"},
		{args: "gate", fail: "heavy", want: "quick heavy scenario example", wantErr: "TestHeavy failed"},
		{args: "gate", leak: "scenario", want: "quick heavy scenario example", wantErr: "failed outside its tests"},
	} {
		t.Run(c.args+" "+c.fail+" "+c.late+" "+c.leak, func(t *testing.T) {
			history := filepath.Join(t.TempDir(), "history")
			t.Setenv("HISTORY", history)
			t.Setenv("FLAKY_SKIP_HEAVY", c.skipHeavy)
			t.Setenv("FAIL", c.fail)
			t.Setenv("LATE", c.late)
			t.Setenv("LEAK", c.leak)
			var out strings.Builder
			err := run(append(strings.Fields(c.args), "-count=1", "-vet=off", "-ldflags=-s -w", "./internal/natstest/testdata/tiered"), &out, io.Discard)
			if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("got the error %v, want %q\n%s", err, c.wantErr, &out)
			}
			data, _ := os.ReadFile(history) // The file is missing if no test ran.
			if got := strings.Join(strings.Fields(string(data)), " "); got != c.want {
				t.Errorf("ran %q, want %q\n%s", got, c.want, &out)
			}
		})
	}
}

func TestBudgets(t *testing.T) {
	full := slices.Repeat([]binary{{CPU: packageBudget}}, int(totalBudget/packageBudget))
	if err := checkBudgets(full, io.Discard); err != nil {
		t.Error(err)
	}
	for culprit, binaries := range map[string][]binary{
		"jobs":         {{Package: "jobs", CPU: packageBudget + time.Second}},
		"all packages": append(full, binary{CPU: packageBudget}),
	} {
		if err := checkBudgets(binaries, io.Discard); err == nil || !strings.Contains(err.Error(), culprit) {
			t.Errorf("got the error %v, want one about %s", err, culprit)
		}
	}
}

func TestPackageMustRunACase(t *testing.T) {
	for script, wantErr := range map[string]bool{
		"run:A skip:A pass:":                                       true,
		"run:A run:A/x skip:A/x pass:A pass:":                      true,
		"run:A run:A/x skip:A/x run:A/y pass:A/y pass:A pass:":     false,
		"run:A skip:A run:B pass:B pass:":                          false,
		"run:A run:A/x run:A/x/y skip:A/x/y pass:A/x pass:A pass:": true,
		"skip:": false, // The package has no test files.
	} {
		var events strings.Builder
		for e := range strings.FieldsSeq(script) {
			action, test, _ := strings.Cut(e, ":")
			fmt.Fprintf(&events, `{"Action": %q, "Package": "p", "Test": %q}`, action, test)
		}
		r, err := readResults(strings.NewReader(events.String()), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.checkPackagesRan(); (err != nil) != wantErr {
			t.Errorf("%s: got the error %v", script, err)
		}
	}
}
