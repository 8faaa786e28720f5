package main

import "syscall"

// Windows has no SIGSTOP or SIGCONT, so Process.Signal returns an error for these values.
const defaultStop, sigStop, sigContinue = 0, syscall.Signal(-1), syscall.Signal(-1)
