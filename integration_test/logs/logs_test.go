//go:build long

package logs_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// maxStartLines is how many lines a healthy start may log at the default level.
const maxStartLines = 8

type line struct {
	Level string
	Msg   string
	text  string
}

// journal collects the log lines of all processes.
type journal struct {
	mu    sync.Mutex
	lines []line
}

func (j *journal) add(process, text string) {
	l := line{Level: "ERROR", text: process + ": " + text} // The level stays for a line that bypasses the logger.
	_ = json.Unmarshal([]byte(text), &l)
	// A busy test machine causes this warning, and rightly so.
	if strings.Contains(l.Msg, "starved of CPU") {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, l)
}

func (j *journal) contains(msg string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.ContainsFunc(j.lines, func(l line) bool { return l.Msg == msg })
}

// take returns the lines since its last call, and those of them that are warnings or errors.
func (j *journal) take() (all, warnings []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, l := range j.lines {
		all = append(all, l.text)
		if l.Level != "INFO" {
			warnings = append(warnings, l.text)
		}
	}
	j.lines = nil
	return all, warnings
}

type process struct {
	name  string
	env   []string
	child *natstest.Child
	ready chan struct{}
}

func (p *process) launch(t *testing.T, j *journal) {
	t.Helper()
	cmd := natstest.Command(t.Context())
	cmd.Env = append(append(cmd.Env, "CATGA_NAME="+p.name), p.env...)
	cmd.Stderr = &journalWriter{journal: j, name: p.name}

	ready := make(chan struct{})
	markReady := sync.OnceFunc(func() { close(ready) })
	p.ready = ready
	p.child = natstest.SpawnFunc(t, cmd, func(string) { markReady() })
}

// journalWriter adds the lines that one process logs to a journal.
type journalWriter struct {
	journal *journal
	name    string
	partial string
}

func (w *journalWriter) Write(data []byte) (int, error) {
	lines := strings.Split(w.partial+string(data), "\n")
	last := len(lines) - 1
	for _, text := range lines[:last] {
		w.journal.add(w.name, text)
	}
	w.partial = lines[last]
	return len(data), nil
}

// signal fails the test if the process has already exited.
func (p *process) signal(t *testing.T, signal syscall.Signal) {
	t.Helper()
	if p.child.Exited() {
		t.Fatalf("%s has exited before the signal %q", p.name, signal)
	}
	p.child.Signal(signal)
}

func (p *process) await(t *testing.T, j *journal, event <-chan struct{}, what string) {
	t.Helper()
	timeout := time.NewTimer(2 * time.Minute)
	defer timeout.Stop()
	select {
	case <-event:
	case <-p.child.Done():
		if event != p.child.Done() {
			all, _ := j.take()
			t.Fatalf("%s has exited:\n%s", p.name, strings.Join(all, "\n"))
		}
	case <-timeout.C:
		all, _ := j.take()
		t.Fatalf("%s has not %s:\n%s", p.name, what, strings.Join(all, "\n"))
	}
}

func (p *process) stop(t *testing.T, j *journal, signal syscall.Signal) {
	t.Helper()
	p.signal(t, signal)
	p.await(t, j, p.child.Done(), "exited")
}

func TestThreeCopies(t *testing.T) {
	natstest.Slow(t)
	routes := natstest.Addrs(t, 3)
	checkLevels(t, func(i int) []string {
		return []string{
			"CATGA_DIR=" + t.TempDir(), "CATGA_SECRET=a-secret-for-tests",
			"CATGA_ADDR=127.0.0.1:0", "CATGA_PEER_ADDR=" + routes[i], "CATGA_PEERS=" + strings.Join(routes, ","),
		}
	})
}

func TestExternalNATS(t *testing.T) {
	natstest.Slow(t)
	url := natstest.Start(t).URL()
	checkLevels(t, func(int) []string { return []string{"NATS_URL=" + url} })
}

// checkLevels starts three processes, restarts each of them gracefully, and then kills one.
func checkLevels(t *testing.T, env func(i int) []string) {
	var j journal
	var all []*process
	for i := range 3 {
		p := &process{name: fmt.Sprint("n", i+1), env: env(i)}
		p.launch(t, &j)
		all = append(all, p)
	}
	for _, p := range all {
		p.await(t, &j, p.ready, "started")
	}
	if lines, warnings := j.take(); len(lines) > maxStartLines*len(all) || len(warnings) > 0 {
		t.Errorf("three processes log %d lines and %d warnings at the start:\n%s", len(lines), len(warnings), strings.Join(lines, "\n"))
	}

	for _, p := range all {
		time.Sleep(2 * time.Second) // The cluster works for a while between the steps of a deployment.
		p.stop(t, &j, syscall.SIGTERM)
		time.Sleep(3 * time.Second) // A new version takes a while to start.
		p.launch(t, &j)
		p.await(t, &j, p.ready, "started")
	}
	time.Sleep(5 * time.Second) // A late warning belongs to the deployment too.
	if _, warnings := j.take(); len(warnings) > 0 {
		t.Errorf("a clean deployment logs %d warnings:\n%s", len(warnings), strings.Join(warnings, "\n"))
	}

	const verdict = "member declared dead"
	all[0].stop(t, &j, syscall.SIGKILL)
	for deadline := time.Now().Add(20 * time.Second); !j.contains(verdict) && time.Now().Before(deadline); {
		time.Sleep(100 * time.Millisecond) // This polls the log.
	}
	time.Sleep(10 * time.Second) // Further warnings would follow during the failover.
	_, warnings := j.take()
	// On a busy machine, an election can take so long that nats-server rightly warns of it.
	warnings = slices.DeleteFunc(warnings, func(line string) bool { return strings.Contains(line, "has NO quorum") })
	if len(warnings) > 1 && strings.Contains(warnings[0], "member is unresponsive") { // Without proof of exit, that comes first.
		warnings = warnings[1:]
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], verdict) {
		t.Errorf("a crash logs %d warnings, want only %q:\n%s", len(warnings), verdict, strings.Join(warnings, "\n"))
	}
}
