package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
)

// envRole is the environment variable that makes this program run a role instead of a suite.
const envRole = "CATGA_BENCH_ROLE"

// Role is the main function of a child process. It reads commands from in and writes replies to out, one JSON value per
// line, and returns when in is closed.
type Role func(ctx context.Context, in *json.Decoder, out *json.Encoder) error

var (
	rolesMu sync.Mutex
	roles   = map[string]Role{}
)

// AddRole registers a role and returns its name. Call it from the initializer of a package variable, so that the role
// exists before main runs:
//
//	var _ = bench.AddRole("server", serve)
func AddRole(name string, role Role) string {
	rolesMu.Lock()
	defer rolesMu.Unlock()
	if roles[name] != nil {
		panic("bench: role " + name + " is registered twice")
	}
	roles[name] = role
	return name
}

// RunRole runs the role of this process and exits. It returns immediately if the process was not started by StartRole.
func RunRole() {
	name := os.Getenv(envRole)
	if name == "" {
		return
	}
	role := roles[name]
	if role == nil {
		fmt.Fprintln(os.Stderr, "benchmarks: unknown role", name)
		os.Exit(1)
	}
	if err := role(context.Background(), json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)); err != nil && !errors.Is(err, io.EOF) {
		fmt.Fprintf(os.Stderr, "benchmarks: %s: %v\n", name, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Process is a child process that runs a role. It does not outlive its parent.
type Process struct {
	cmd *exec.Cmd
	in  *json.Encoder
	end io.Closer
	out *json.Decoder
}

// StartRole starts a child process that runs the named role.
func StartRole(name string) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), envRole+"="+name)
	return StartProcess(cmd)
}

// StartProcess starts a program that reads commands and writes replies like a [Role].
func StartProcess(cmd *exec.Cmd) (*Process, error) {
	cmd.Stderr = os.Stderr
	dieWithParent(cmd)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &Process{cmd: cmd, in: json.NewEncoder(stdin), end: stdin, out: json.NewDecoder(bufio.NewReader(stdout))}, nil
}

// Tell sends v to the process.
func (p *Process) Tell(v any) error { return p.in.Encode(v) }

// Hear decodes the next reply of the process into v.
func (p *Process) Hear(v any) error { return p.out.Decode(v) }

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// Close closes the standard input of the process and waits for it to exit.
func (p *Process) Close() error {
	_ = p.end.Close()
	return p.cmd.Wait()
}
