package datadir

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gofrs/flock"

	"github.com/catga/catga-go/embedded/internal/failure"
)

const (
	lockFile = "catga.lock"
	pidFile  = "catga.pid"
)

// dirLock is a file lock that keeps other servers out of a directory. The kernel releases it when the process exits.
// The lock file is never removed, because two processes could then lock two different files with the same name.
type dirLock struct {
	lock *flock.Flock
	pid  string // path of the PID file, which is separate because a locked file is unreadable on Windows
}

// lockDir locks dir. If it is locked already, the error names the holder.
func lockDir(dir string) (*dirLock, error) {
	l := &dirLock{
		lock: flock.New(filepath.Join(dir, lockFile), flock.SetPermissions(0o600)),
		pid:  filepath.Join(dir, pidFile),
	}
	ok, err := l.lock.TryLock()
	if err != nil {
		return nil, failure.UnusableDir(dir, err)
	}
	if !ok {
		return nil, failure.Errorf(failure.ErrDirLocked,
			"directory %s is in use by %s: stop it, choose another directory, "+
				"or connect to that server", dir, l.describeHolder())
	}
	if err := os.WriteFile(l.pid, []byte(strconv.Itoa(os.Getpid())+"\n"), 0o600); err != nil {
		_ = l.lock.Unlock()
		return nil, failure.UnusableDir(dir, err)
	}
	return l, nil
}

// describeHolder names the process that holds the lock.
func (l *dirLock) describeHolder() string {
	text, err := os.ReadFile(l.pid)
	pid := strings.TrimSpace(string(text))
	switch {
	case err != nil || pid == "":
		return "another server"
	case pid == strconv.Itoa(os.Getpid()):
		return "another server of this process"
	}
	return "process " + pid
}

func (l *dirLock) release() error {
	_ = os.Remove(l.pid)
	return l.lock.Unlock()
}
