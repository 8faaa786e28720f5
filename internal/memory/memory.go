// Package memory finds out how much memory this process may use, so that buffers can be sized without a setting.
package memory

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
)

// assumedBudget applies if nothing is known about the machine.
const assumedBudget = 4 << 30

// Budget returns the lowest of GOMEMLIMIT, the limits of the process's cgroups and the memory of the machine, in bytes. Only
// GOMEMLIMIT is known outside Linux.
func Budget() int64 { return findBudget(debug.SetMemoryLimit(-1), os.DirFS("/")) }

func findBudget(goLimit int64, root fs.FS) int64 {
	budget := min(goLimit, readMachineMemory(root), readCgroupLimit(root))
	if budget == math.MaxInt64 {
		return assumedBudget
	}
	return budget
}

func readMachineMemory(root fs.FS) int64 {
	_, rest, _ := strings.Cut(readText(root, "proc/meminfo"), "MemTotal:")
	amount, _, _ := strings.Cut(rest, "kB")
	if kib := parseLimit(amount); kib < math.MaxInt64>>10 {
		return kib << 10
	}
	return math.MaxInt64
}

// readCgroupLimit includes the ancestors of the process's cgroup. In a container, that cgroup is mounted as the root.
func readCgroupLimit(root fs.FS) int64 {
	limit := int64(math.MaxInt64)
	for line := range strings.Lines(readText(root, "proc/self/cgroup")) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		mount, file := "sys/fs/cgroup", "memory.max"
		if controllers == "memory" { // cgroup v1
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		} else if controllers != "" {
			continue
		}
		for group = path.Clean("/" + group); ; group = path.Dir(group) {
			limit = min(limit, parseLimit(readText(root, path.Join(mount, group, file))))
			if group == "/" {
				break
			}
		}
	}
	return limit
}

// readText returns "" for a file that cannot be read.
func readText(root fs.FS, name string) string {
	data, _ := fs.ReadFile(root, name)
	return string(data)
}

// parseLimit returns math.MaxInt64 for "max" and for anything else that is no positive number.
func parseLimit(text string) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && n > 0 {
		return n
	}
	return math.MaxInt64
}
