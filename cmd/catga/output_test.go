package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestOutputKeepsBytesAndLargeNumbers(t *testing.T) {
	const large, binary = `{"ID":9007199254740993}`, "\"K\xf6ln\""
	s := newShop(t)
	n := must(cluster.New(s.srv.Conn(), cluster.Config{Cluster: "shop", Node: "echo"}))
	n.HandleRaw("echo", func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
		if string(m.Body.Data) == "{}" {
			return cluster.Raw{Data: []byte(binary)}, nil
		}
		return m.Body, nil
	})
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })

	s.want(t, 0, `9007199254740993`, "call", "echo", large)
	s.want(t, 0, `9007199254740993`, "call", "echo", large, "--all", "-o", "json")
	if r := s.run(t, "call", "echo"); r.out != binary {
		t.Errorf("the reply is printed as %q", r.out)
	}
	s.want(t, 0, `echo  "K\\xf6ln"`, "call", "echo", "--all")
	if d := document[map[string]struct{ Base64 []byte }](t, s, 0, "call", "echo", "--all"); string(d["echo"].Base64) != binary {
		t.Errorf("the replies are %q", d)
	}

	s.want(t, 0, `9007199254740993`, "dead", "show", s.addDeadLetter(t, "job", "failed", large), "-o", "json")
	seq := s.addDeadLetter(t, "job", "failed", binary)
	s.want(t, 0, `"K\\xf6ln"`, "dead", "show", seq)
	type letter struct {
		Body []byte `json:"body_base64"`
	}
	if d := document[letter](t, s, 0, "dead", "show", seq); string(d.Body) != binary {
		t.Errorf("the body is %q", d.Body)
	}
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestWriteErrorsFailTheCommand(t *testing.T) {
	s := newShop(t)
	// A message that was stored must not look like a failure, or a script would send it again.
	for command, want := range map[string]int{"nodes": 2, "status": 2, "events": 2, "version": 2, "send job {}": 0} {
		var errs bytes.Buffer
		root := newRoot()
		root.SetOut(fullDisk{})
		root.SetErr(&errs)
		code := run(t.Context(), root, append(strings.Fields(command), "--server", s.url))
		if code != want || want != 0 && !strings.Contains(errs.String(), "no space left") {
			t.Errorf("catga %s: exit code %d, want %d: %s", command, code, want, &errs)
		}
	}
}

func TestIgnoredInputIsReported(t *testing.T) {
	pipe, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	dir := t.TempDir()
	for in, want := range map[*os.File]bool{
		pipe: true,
		must(os.Open(writeFile(t, dir, "order.json", `{"Order":17}`))): true,
		must(os.Open(writeFile(t, dir, "empty", ""))):                  false,
		must(os.Open(os.DevNull)):                                      false,
	} {
		var errs bytes.Buffer
		root := newRoot()
		root.SetIn(in)
		root.SetErr(&errs)
		m, err := readMessage(root, "job", nil) // would block if it read the pipe
		if warned := strings.Contains(errs.String(), "ignoring standard input"); err != nil || string(m.Data) != "{}" || warned != want {
			t.Errorf("%s: message %s, error %v, warning %q", in.Name(), m.Data, err, &errs)
		}
		_ = in.Close()
	}
}

func TestServeNamesTheFlagOfAnInvalidValue(t *testing.T) {
	new(shop).want(t, 2, `--max-store is "lots"`, "serve", "--max-store", "lots")
}

func TestVersion(t *testing.T) {
	command, flag := catga(t.Context(), "", "version"), catga(t.Context(), "", "--version")
	if command.code != 0 || !matches(`^catga version \S+\n$`, command.out) || command != flag {
		t.Errorf("version: %+v, --version: %+v", command, flag)
	}
}
