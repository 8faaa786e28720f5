package natstest

import (
	"context"
	"os"
	"os/exec"
)

// programEnv is set in the processes of Command.
const programEnv = "CATGA_TEST_PROGRAM"

// AsProgram runs main and ends the process if Command has started it. A TestMain begins with it.
func AsProgram(main func()) {
	if os.Getenv(programEnv) != "" {
		main()
		os.Exit(0)
	}
}

// Command returns a command that runs the function of AsProgram in a process of its own. It ends with ctx and, on Linux,
// if the test is killed.
func Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	// With the race detector, each process would otherwise sleep for a second before it exits.
	cmd.Env = append(os.Environ(), programEnv+"=1", "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	EndWithTest(cmd)
	return cmd
}
