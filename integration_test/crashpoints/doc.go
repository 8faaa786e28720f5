// Package crashpoints tests that an embedded server starts after a kill at any instant. It traces a program, captures its
// directory after each system call that changes a file, and starts a server in each distinct state. The gate starts a fixed
// sample of the states, and -long all of them. The tests need Linux.
//
// A state is what SIGKILL leaves behind. Package disks covers power failures, which also lose the writes that were not synced.
package crashpoints
