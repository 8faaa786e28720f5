package jobs

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// endWithThis makes the kernel kill the child when this process exits. PostgreSQL refuses to run as root, so the child
// gets a user namespace in which root is an ordinary user.
func endWithThis(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Getuid() == 0 {
		ids := []syscall.SysProcIDMap{{ContainerID: 1000, HostID: 0, Size: 1}}
		cmd.SysProcAttr.Cloneflags, cmd.SysProcAttr.UidMappings, cmd.SysProcAttr.GidMappings = syscall.CLONE_NEWUSER, ids, ids
	}
}

// tick is the unit of times in /proc/PID/stat.
const tick = 10 * time.Millisecond

// used returns the CPU time, and the memory in bytes, of the given processes and their children. Shared memory is
// counted once.
func used(pids []int) (cpu time.Duration, memory int64, err error) {
	children := map[int][]int{}
	times := map[int]time.Duration{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // The process has exited.
		}
		// The program name is in parentheses and can contain spaces.
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		parent, _ := strconv.Atoi(string(fields[1]))
		children[parent] = append(children[parent], pid)
		for _, field := range fields[11:15] { // user and system time of the process and of its exited children
			n, _ := strconv.Atoi(string(field))
			times[pid] += time.Duration(n) * tick
		}
	}
	for all := slices.Clone(pids); len(all) > 0; all = all[1:] {
		cpu += times[all[0]]
		n, err := memoryOf(all[0])
		if err != nil {
			return 0, 0, err
		}
		memory += n
		all = append(all, children[all[0]]...)
	}
	return cpu, memory, nil
}

func memoryOf(pid int) (int64, error) {
	rollup, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return 0, nil // The process has exited.
	}
	if err != nil {
		return 0, err
	}
	var kb int64
	if _, after, ok := bytes.Cut(rollup, []byte("\nPss:")); ok {
		_, err = fmt.Sscan(string(after), &kb)
	}
	return kb << 10, err
}
