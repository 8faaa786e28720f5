package natstest

import (
	"os/exec"
	"syscall"
)

// EndWithTest makes the system kill the process if the test process is killed. It also kills it if
// the thread ends that started it, which happens only to threads that a test has locked.
func EndWithTest(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}
