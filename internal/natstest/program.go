package natstest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"os"
	"os/exec"
	"strings"
)

// roleEnv holds the type and the JSON of the spec that was passed to Role.
const roleEnv = "CATGA_TEST_ROLE"

// Role returns a command that runs the test binary as a child process. The type of spec selects the function that
// TestMain has passed to AsRole, which receives a copy of spec through JSON.
func Role(spec any) *exec.Cmd { return roleCommand(context.Background(), spec) }

// AsRole runs main and exits if Role has started this process with a spec of type S. An error goes to standard error,
// and makes the exit code 1. TestMain begins with a call for each role.
func AsRole[S any](main func(S) error) {
	var spec S
	data, ok := strings.CutPrefix(os.Getenv(roleEnv), fmt.Sprintf("%T ", spec))
	if !ok {
		return
	}
	err := json.Unmarshal([]byte(data), &spec)
	if err == nil {
		err = main(spec)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "process %d (%.200s): %v\n", os.Getpid(), data, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// programSpec is the role of a main package's own program.
type programSpec struct{}

// AsProgram runs main and exits if Command has started this process. TestMain begins with it.
func AsProgram(main func()) {
	AsRole(func(programSpec) error {
		main()
		return nil
	})
}

// Command returns a command that runs the function of AsProgram in a process of its own. It ends with ctx and, on Linux,
// if the test is killed.
func Command(ctx context.Context, args ...string) *exec.Cmd {
	return roleCommand(ctx, programSpec{}, args...)
}

func roleCommand(ctx context.Context, spec any, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	// With the race detector, each process would otherwise sleep for a second before it exits.
	cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	cmd.Env = append(cmd.Env, fmt.Sprintf("%s=%T %s", roleEnv, spec, mustMarshal(spec)))
	EndWithTest(cmd)
	return cmd
}

// Report writes a value to standard output, for a test that has started this process with SpawnJSON. It is safe for
// concurrent use.
func Report(value any) { fmt.Printf("%s\n", mustMarshal(value)) }

// Input yields the lines of Child.Send in the child, until the test calls CloseInput or exits.
func Input() iter.Seq[string] {
	return func(yield func(string) bool) {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			if !yield(lines.Text()) {
				return
			}
		}
	}
}

// AwaitEndOfInput blocks the child until the test calls CloseInput or exits.
func AwaitEndOfInput() {
	_, _ = io.Copy(io.Discard, os.Stdin) // An error also ends the input.
}

func mustMarshal(value any) []byte {
	data, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return data
}
