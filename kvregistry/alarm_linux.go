package kvregistry

import (
	"os"
	"syscall"
	"time"
	"unsafe"
)

// bootAlarm is a timerfd(2) on CLOCK_BOOTTIME. Unlike Go's timers, it counts the time for which the machine is suspended.
type bootAlarm struct {
	file *os.File
	fd   uintptr
}

// openKernelAlarm returns nil if the kernel refuses the timer.
func openKernelAlarm() alarm {
	fd, _, errno := syscall.RawSyscall(syscall.SYS_TIMERFD_CREATE, clockBoottime, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno != 0 {
		return nil
	}
	return bootAlarm{file: os.NewFile(fd, "lease alarm"), fd: fd}
}

func (a bootAlarm) set(remaining func() time.Duration) bool {
	const absolute = 1 // TFD_TIMER_ABSTIME

	// The clock is read first, so that a suspension between these steps can only make the alarm early.
	now, ok := readClock(clockBoottime)
	if !ok {
		return false
	}
	deadline := now + max(remaining(), 0)

	intervalAndValue := [2]syscall.Timespec{1: syscall.NsecToTimespec(int64(deadline))}
	_, _, errno := syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, a.fd, absolute, uintptr(unsafe.Pointer(&intervalAndValue)), 0, 0, 0)
	return errno == 0
}

func (a bootAlarm) wait() bool {
	var expirations [8]byte
	_, err := a.file.Read(expirations[:])
	return err == nil
}

func (a bootAlarm) close() { _ = a.file.Close() }
