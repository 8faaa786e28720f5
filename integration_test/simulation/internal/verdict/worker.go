package verdict

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// A worker reads a program from its standard input. It prints the history as it happens, an empty line whenever fake
// time has advanced a little, and finally [Prefix] and the verdict as JSON.
const (
	// EnvInterleaving turns the test binary of the simulation into a worker. The runtime overlay reads its seed there.
	EnvInterleaving = "SIMULATION_INTERLEAVING"
	// EnvFrames adds every NATS message to the history.
	EnvFrames = "SIMULATION_FRAMES"
	// Prefix begins the line with the verdict.
	Prefix = "verdict: "
)

// Worker runs programs.
type Worker struct {
	Binary string   // the test binary of the simulation
	Env    []string // additional environment variables
	// Patience is how long a worker may print nothing before it counts as hung. A whole run may take ten times as long.
	// The default is a minute, although a typical run takes a few seconds.
	Patience time.Duration
}

var errHung = errors.New("the worker hangs")

// Run runs a program. It returns an error only if the worker cannot start or ctx is done.
func (w Worker) Run(ctx context.Context, p program.Program) (Verdict, error) {
	// A name of varying length would move the worker's objects, and so reorder maps with pointers as keys.
	dir := filepath.Join(os.TempDir(), "simulation-"+rand.Text())
	if err := os.Mkdir(dir, 0o700); err != nil {
		return Verdict{}, err
	}
	defer os.RemoveAll(dir)

	patience := cmp.Or(w.Patience, time.Minute)
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	silence := time.AfterFunc(patience, func() { stop(fmt.Errorf("%w: fake time has stood still for %v", errHung, patience)) })
	defer silence.Stop()
	limit := time.AfterFunc(10*patience, func() { stop(fmt.Errorf("%w: it has run for %v", errHung, 10*patience)) })
	defer limit.Stop()

	var stderr bytes.Buffer
	cmd := exec.CommandContext(running, w.Binary)
	cmd.Env = append(os.Environ(), w.Env...)
	cmd.Env = append(cmd.Env, "TMPDIR="+dir, "TMP="+dir, fmt.Sprint(EnvInterleaving, "=", p.Interleaving))
	// The garbage collector would disturb the order of goroutines, so it runs only in an emergency.
	cmd.Env = append(cmd.Env, "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=1500MiB")
	// NATS seeds math/rand for its IDs, which current versions of Go ignore by default.
	cmd.Env = append(cmd.Env, "GODEBUG=randseednop=0,memprofilerate=0")
	cmd.Stdin = strings.NewReader(p.String())
	cmd.Stderr = &stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // It prints the stacks.
	cmd.WaitDelay = 5 * time.Second
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return Verdict{}, err
	}
	if err := cmd.Start(); err != nil {
		return Verdict{}, err
	}
	v, complete := readOutput(stdout, func() { silence.Reset(patience) })
	exit := cmd.Wait()
	if ctx.Err() != nil {
		return Verdict{}, context.Cause(ctx)
	}
	v.CPU = program.Duration(cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime())
	if complete && exit == nil {
		return v, nil
	}
	missing := Violation{Rule: Crash, Guarantee: "Every program ends with a verdict."}
	missing.Text = fmt.Sprintf("the worker has exited (%v): %.300s", cmd.ProcessState, &stderr)
	if cause := context.Cause(running); errors.Is(cause, errHung) {
		missing.Rule = Hang
		missing.Text = cause.Error()
	}
	v.Violations = append(v.Violations, missing)
	v.History = append(v.History, stderr.String())
	return v, nil
}

// readOutput reads the history and the verdict, and calls onLine for every line.
func readOutput(r io.Reader, onLine func()) (v Verdict, complete bool) {
	const maxHistory = 1_000_000 // A busy loop could fill the memory.
	for lines := bufio.NewReader(r); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return v, complete
		}
		onLine()
		if data, ok := strings.CutPrefix(line, Prefix); ok {
			complete = json.Unmarshal([]byte(data), &v) == nil
		} else if line != "\n" && len(v.History) < maxHistory {
			v.History = append(v.History, strings.TrimSuffix(line, "\n"))
		}
	}
}
