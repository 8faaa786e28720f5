//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"unsafe"
)

// Package syscall lacks these constants of ptrace(2).
const (
	ptraceGetSyscallInfo = 0x420e
	ptraceExitKill       = 0x100000
	opSyscallEntry       = 1
	syscallStop          = syscall.SIGTRAP | 0x80
)

// syscallInfo is struct ptrace_syscall_info at the entry of a system call.
type syscallInfo struct {
	op     uint8
	_      [23]byte
	number uint64
	args   [6]uint64
}

// change is a system call that can change files.
type change struct {
	verb  string
	paths []string // relative to the traced directory
}

// traceChanges runs a program, and calls onChange after each change below root. It lets one change run at a time, so the
// files are exactly those that a kill before the next change would leave. onChange must clone them in order to keep them.
func traceChanges(t *testing.T, cmd *exec.Cmd, root string, onChange func(change, tree)) {
	t.Helper()
	runtime.LockOSThread() // The tracer is a thread.
	defer runtime.UnlockOSThread()

	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Ptrace: true, Setpgid: true}
	must(0, cmd.Start())
	defer func() { _ = cmd.Wait() }() // It only frees resources, because the loop collects the status.
	pid := cmd.Process.Pid
	awaitThread(pid)
	must(0, syscall.PtraceSetOptions(pid, syscall.PTRACE_O_TRACESYSGOOD|syscall.PTRACE_O_TRACECLONE|ptraceExitKill))
	resumeThread(pid, 0)

	files := tree{}
	for {
		thread, status := awaitThread(-pid)
		if c := readChange(thread, root); len(c.paths) > 0 {
			resumeThread(thread, 0)
			_, status = awaitThread(thread)
			for _, name := range c.paths {
				files.refresh(root, name)
			}
			onChange(c, files)
		}

		if status.Stopped() {
			resumeThread(thread, status.StopSignal())
		} else if thread == pid {
			checkTrace(t, status, root, files)
			return
		}
	}
}

func checkTrace(t *testing.T, status syscall.WaitStatus, root string, traced tree) {
	t.Helper()
	if status.ExitStatus() != 0 {
		t.Fatalf("the traced program has exited with status %d, want 0", status.ExitStatus())
	}

	actual := tree{}
	actual.refresh(root, ".")
	if !maps.Equal(traced, actual) {
		t.Fatal("the files differ from the traced changes: add the missing system call to readChange")
	}
}

func awaitThread(id int) (thread int, status syscall.WaitStatus) {
	thread = must(syscall.Wait4(id, &status, syscall.WALL, nil))
	return thread, status
}

// resumeThread delivers the signal that has stopped a thread, unless the tracing itself has caused it.
func resumeThread(thread int, signal syscall.Signal) {
	if signal == syscallStop || signal == syscall.SIGTRAP || signal == syscall.SIGSTOP {
		signal = 0
	}
	_ = syscall.PtraceSyscall(thread, int(signal)) // The process may be exiting.
}

// readChange returns a change without paths unless the thread is about to change a file below root.
func readChange(thread int, root string) (c change) {
	var call syscallInfo
	_, _, errno := syscall.Syscall6(syscall.SYS_PTRACE, ptraceGetSyscallInfo, uintptr(thread),
		unsafe.Sizeof(call), uintptr(unsafe.Pointer(&call)), 0, 0)
	if errno != 0 || call.op != opSyscallEntry {
		return c
	}

	add := func(verb, path string) {
		if name, ok := strings.CutPrefix(path, root+"/"); ok {
			c.verb = verb
			c.paths = append(c.paths, name)
		}
	}
	args := call.args
	switch call.number {
	case syscall.SYS_WRITE, syscall.SYS_PWRITE64, syscall.SYS_WRITEV:
		add("write", readDescriptor(thread, args[0]))
	case syscall.SYS_FTRUNCATE:
		add("truncate", readDescriptor(thread, args[0]))
	case syscall.SYS_OPENAT:
		if args[2]&(syscall.O_CREAT|syscall.O_TRUNC) != 0 {
			add("create", readPath(thread, args[0], args[1]))
		}
	case syscall.SYS_MKDIRAT:
		add("mkdir", readPath(thread, args[0], args[1]))
	case syscall.SYS_UNLINKAT:
		add("remove", readPath(thread, args[0], args[1]))
	case syscall.SYS_RENAMEAT:
		add("rename", readPath(thread, args[0], args[1]))
		add("rename", readPath(thread, args[2], args[3]))
	}
	return c
}

func readDescriptor(thread int, fd uint64) string {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", thread, fd)) // A closed descriptor changes nothing.
	return path
}

// readPath resolves a string in the memory of a thread, which can be relative to an open directory.
func readPath(thread int, dir, address uint64) string {
	buffer := make([]byte, 512)
	_, _ = syscall.PtracePeekData(thread, uintptr(address), buffer) // The mapping can end after the string.
	path, _, _ := bytes.Cut(buffer, []byte{0})
	if filepath.IsAbs(string(path)) {
		return filepath.Clean(string(path))
	}
	return filepath.Join(readDescriptor(thread, dir), string(path))
}
