// Package disk turns file system errors into advice for operators.
package disk

import (
	"errors"
	"io/fs"
	"syscall"
)

// Windows reports a full disk with these codes instead of syscall.ENOSPC.
const (
	errorHandleDiskFull = syscall.Errno(39)
	errorDiskFull       = syscall.Errno(112)
)

// IsFull reports whether err means that a disk or a quota has too little space.
func IsFull(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return errno == syscall.ENOSPC || errno == syscall.EDQUOT || errno == errorHandleDiskFull || errno == errorDiskFull
}

// Advice returns what an operator can do about err, or "" if err is not a known file system error.
func Advice(err error) string {
	for _, c := range []struct {
		advice string
		errs   []error
	}{
		{"free space on its disk", []error{syscall.ENOSPC, errorHandleDiskFull, errorDiskFull}},
		{"raise the quota of this user", []error{syscall.EDQUOT}},
		{"its disk is read-only, so mount it with write access", []error{syscall.EROFS}},
		{"raise the limit of open files, or find their leak", []error{syscall.EMFILE, syscall.ENFILE}},
		{"move the file away", []error{syscall.ENOTDIR}},
		{"give this user write access", []error{fs.ErrPermission}},
	} {
		for _, is := range c.errs {
			if errors.Is(err, is) {
				return c.advice
			}
		}
	}
	return ""
}
