//go:build unix

package membership

import (
	"fmt"
	"syscall"
)

// spare is the number of files that a process needs besides the connections of members.
const spare = 300

// filesFor raises the limit on open files so that a process can hold n connections. Child processes, such as the
// server, inherit the limit.
func filesFor(n int) error {
	var lim syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &lim); err != nil {
		return fmt.Errorf("read the limit on open files: %w", err)
	}
	need := uint64(n + spare)
	if lim.Max < need {
		return fmt.Errorf("%d members need %d open files, and the hard limit is %d: raise it as root with `ulimit -Hn %d`, or permanently in /etc/security/limits.conf (for a container: --ulimit nofile=%d)", n, need, lim.Max, need, need)
	}
	if lim.Cur >= need {
		return nil
	}
	lim.Cur = lim.Max
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &lim); err != nil {
		return fmt.Errorf("raise the limit on open files to %d: %w", lim.Max, err)
	}
	return nil
}
