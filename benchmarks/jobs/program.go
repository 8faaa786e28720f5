package jobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// missingError names a missing program and the command that installs it.
type missingError struct{ program, get string }

func (e *missingError) Error() string { return fmt.Sprintf("there is no %s: %s", e.program, e.get) }

// find returns the path of a program.
func find(name, get string) (string, error) {
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}
	paths, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name) // Debian does not put these programs on the PATH.
	if len(paths) == 0 {
		return "", &missingError{name, get}
	}
	return paths[len(paths)-1], nil
}

// program is an external server that runs in its own temporary directory.
type program struct {
	dir string
	cmd *exec.Cmd
	log bytes.Buffer
}

func newProgram() (*program, error) {
	dir, err := os.MkdirTemp("", "catga-bench-")
	return &program{dir: dir}, err
}

func (p *program) command(path string, args []string) *exec.Cmd {
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = p.dir, &p.log, &p.log
	endWithThis(cmd)
	return cmd
}

func (p *program) run(path string, args ...string) error { return p.command(path, args).Run() }

func (p *program) start(path string, args ...string) error {
	cmd := p.command(path, args)
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmd = cmd
	return nil
}

func (p *program) server(url string) *server {
	return &server{url: url, pid: p.cmd.Process.Pid, end: p.end}
}

// failed stops the program and adds its output to err.
func (p *program) failed(err error) error {
	p.end()
	return fmt.Errorf("%w\n%s", err, p.log.String())
}

// end stops the program and removes its directory.
func (p *program) end() {
	if p.cmd != nil {
		if p.cmd.Process.Signal(os.Interrupt) != nil { // SIGINT lets PostgreSQL stop its own child processes.
			_ = p.cmd.Process.Kill()
		}
		_ = p.cmd.Wait()
	}
	_ = os.RemoveAll(p.dir)
}

// waitAtMost is the timeout of until.
const waitAtMost = time.Minute

var errLate = errors.New("timed out")

// until polls done until it returns true or an error.
func until(ctx context.Context, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, waitAtMost, fmt.Errorf("%w after %v", errLate, waitAtMost))
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
