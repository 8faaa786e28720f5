package demo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"time"
)

// process is the child process of a demo node.
type process struct {
	cmd       *exec.Cmd
	stdin     io.Closer // held open so that the child exits with this process
	exited    chan struct{}
	suspended atomic.Bool
}

// startProcess starts a node and waits until it has joined the cluster.
func startProcess(ctx context.Context, program, url, name string, l *ledger) (*process, error) {
	p := &process{cmd: exec.Command(program, NodeCommand, url, name), exited: make(chan struct{})}
	p.cmd.Stderr = os.Stderr
	var err error
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	joined := make(chan struct{})
	go func() {
		defer close(p.exited)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var what string
			var n int
			switch _, err := fmt.Sscan(lines.Text(), &what, &n); {
			case err != nil:
			case what == reportJoined:
				close(joined)
			default:
				l.recordReport(what, n)
			}
		}
		_ = p.cmd.Wait() // an error is expected after a kill
	}()
	select {
	case <-joined:
		return p, nil
	case <-p.exited:
		return nil, errors.New("the process exited before joining the cluster")
	case <-ctx.Done():
		p.kill()
		return nil, context.Cause(ctx)
	}
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // fails only if it has already exited
	<-p.exited
}

// resume resumes the process if it is suspended. It returns false if the process has exited.
func (p *process) resume() bool {
	select {
	case <-p.exited:
		return false
	default:
	}
	if p.suspended.Swap(false) {
		_ = setRunning(p.cmd.Process, true)
	}
	return true
}

func (p *process) suspend() error {
	err := setRunning(p.cmd.Process, false)
	p.suspended.Store(err == nil)
	return err
}

const joinTimeout = 30 * time.Second
