package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

func program(t *testing.T, args ...string) (cmd *exec.Cmd, stdout, stderr *bytes.Buffer) {
	t.Helper()
	natstest.Scenario(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	cmd = natstest.Command(ctx, args...)
	stdout, stderr = &bytes.Buffer{}, &bytes.Buffer{}
	cmd.Stdout, cmd.Stderr = stdout, stderr
	return cmd, stdout, stderr
}

// tree creates a folder with n .go files that have up to 49*size lines, and n other files.
func tree(t *testing.T, n, size int) string {
	t.Helper()
	dir := t.TempDir()
	for i := range n {
		sub := filepath.Join(dir, fmt.Sprint("d", i%7))
		if err := os.MkdirAll(sub, 0o755); err != nil {
			t.Fatal(err)
		}
		text := strings.Repeat("package p // one two three\n", size*(i%50))
		for name, text := range map[string]string{"f%d.go": text, "f%d.txt": "not counted\n"} {
			if err := os.WriteFile(filepath.Join(sub, fmt.Sprintf(name, i)), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

func TestCountIsCorrect(t *testing.T) {
	cmd, stdout, stderr := program(t, "-json", "-dir", tree(t, 500, 1))
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %s%s", err, stdout, stderr)
	}
	var r report
	if err := json.Unmarshal(stdout.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	// File i has i%50 lines of 6 words.
	if want := int64(10 * 49 * 50 / 2); !r.Match || r.Files != 500 || r.Lines != want || r.Words != 6*want || r.Workers != 3 || r.Killed != 0 {
		t.Fatalf("%+v", r)
	}
	if stderr.Len() > 0 {
		t.Errorf("stderr is not empty: %s", stderr)
	}
}

func TestKilledWorkerLosesNothing(t *testing.T) {
	cmd, stdout, stderr := program(t, "-dir", tree(t, 4000, 20), "-kill", "1")
	switch err := cmd.Run(); {
	case err == nil:
	case strings.Contains(stderr.String(), "the killed worker was declared dead after"):
		// On a saturated machine, a worker can be killed before it has set up the proof of its exit, so the others wait for its
		// lease. Tasks that do not fail over after a timely verdict have no such excuse.
		natstest.Latef(t, "%s", stderr)
	default:
		t.Fatalf("%v: %s%s", err, stdout, stderr)
	}

	for _, want := range []string{"the result is correct", "1 worker(s) killed halfway", "redelivered"} {
		if !strings.Contains(stdout.String(), want) {
			t.Errorf("no %q in\n%s", want, stdout)
		}
	}
}

func TestStreamsAreDeletedFromAnExistingServer(t *testing.T) {
	srv, err := embedded.Start(t.Context(), embedded.Config{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	cmd, stdout, stderr := program(t, "-json", "-dir", tree(t, 50, 1), "-workers", "1", "-url", srv.ClientURL())
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %s%s", err, stdout, stderr)
	}
	reply, err := srv.Conn().Request("$JS.API.STREAM.NAMES", nil, 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(reply.Data), "wordcount") {
		t.Errorf("streams are left: %s", reply.Data)
	}
}

func TestBadInputPrintsOneLine(t *testing.T) {
	dangling := tree(t, 3, 1)
	if err := os.Symlink("nowhere", filepath.Join(dangling, "dangling.go")); err != nil {
		t.Fatal(err)
	}
	free := natstest.Addrs(t, 1)[0]
	for name, tc := range map[string]struct {
		args []string
		want string
	}{
		"no such folder":  {[]string{"-dir", "/no/such/folder"}, "/no/such/folder"},
		"no files":        {[]string{"-dir", t.TempDir()}, "no .go files"},
		"unreadable file": {[]string{"-dir", dangling}, "dangling.go"},
		"no server":       {[]string{"-dir", tree(t, 1, 1), "-url", "nats://" + free}, free},
		"not a url":       {[]string{"-dir", tree(t, 1, 1), "-url", "http://x y"}, "x y"},
		"kill all":        {[]string{"-kill", "3"}, "one must be left"},
		"no workers":      {[]string{"-workers", "0"}, "-workers 0"},
		"stray argument":  {[]string{"folder"}, `"folder"`},
	} {
		t.Run(name, func(t *testing.T) {
			cmd, stdout, stderr := program(t, tc.args...)
			err := cmd.Run()
			if code := cmd.ProcessState.ExitCode(); code != 1 {
				t.Errorf("exit code %d: %v", code, err)
			}
			if got := stderr.String(); strings.Count(got, "\n") != 1 || !strings.HasPrefix(got, "wordcount: ") || !strings.Contains(got, tc.want) {
				t.Errorf("stderr %q, want one line with %q", got, tc.want)
			}
			if stdout.Len() > 0 {
				t.Errorf("stdout %q", stdout)
			}
		})
	}
}
