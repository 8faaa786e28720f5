package natstest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

const ownProcessEnv = "CATGA_TEST_OWN_PROCESS"

// InOwnProcess runs the body of a top-level test in a new process. That is for tests which depend on process-wide
// state, such as the election timeout, which only the first embedded server of a process can set.
func InOwnProcess(t *testing.T, body func()) {
	t.Helper()
	if os.Getenv(ownProcessEnv) != "" {
		body()
		return
	}

	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", fmt.Sprint("-long=", *long))
	cmd.Env = append(os.Environ(), ownProcessEnv+"=1")
	EndWithTest(cmd)

	out, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
		t.Fatalf("the test has not passed in its own process: %v\n%s", err, out)
	}
}
