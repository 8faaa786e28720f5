package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"github.com/catga/catga-go/cluster"
)

// runInTerminal runs a command whose output and errors go to one pseudo-terminal, as with "kubectl exec -t".
func (s *shop) runInTerminal(t *testing.T, input string, args ...string) string {
	t.Helper()
	outer, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer outer.Close()

	var locked, number uint32
	for request, arg := range map[uintptr]*uint32{syscall.TIOCSPTLCK: &locked, syscall.TIOCGPTN: &number} {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, outer.Fd(), request, uintptr(unsafe.Pointer(arg))); errno != 0 {
			t.Fatal(errno)
		}
	}
	inner, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}

	exited := make(chan int)
	go func() {
		root := newRoot()
		root.SetIn(strings.NewReader(input))
		root.SetOut(inner)
		root.SetErr(inner)
		code := run(t.Context(), root, append(args, "--timeout=30s", "--server", s.url))
		_ = inner.Close() // The read below reports what has arrived.
		exited <- code
	}()

	out, _ := io.ReadAll(outer) // It ends with EIO.
	if code := <-exited; code != 0 {
		t.Fatalf("catga %v: exit code %d, want 0:\n%s", args, code, out)
	}
	return strings.ReplaceAll(string(out), "\r\n", "\n")
}

func TestOutputForProgramsSurvivesATerminal(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	openShopStore[int](t, s, "source")
	s.putRaw(t, "source", "a\u200cb", "[\"\U0001f469\u200d\U0001f4bb\",\t\"\u009b\U000e0067\"]")

	export := s.runInTerminal(t, "", "state", "export", "source")
	if want := `{"key":"a\u200cb","value":["` + "\U0001f469\\u200d\U0001f4bb\",\t" + `"\u009b\udb40\udc67"]}` + "\n"; export != want {
		t.Errorf("got the export %+q, want %+q", export, want)
	}
	s.importText(t, export, importCounts{Unchanged: 1}, "source", "-")

	for _, args := range [][]string{
		{"state", "import", "source", "-"}, {"jobs", "ls"}, {"queue", "ls"}, {"backup", t.TempDir()},
	} {
		out := s.runInTerminal(t, export, append(args, "-o", "json")...)
		if out != "" && !isJSON([]byte(out)) || strings.Contains(out, "\r") {
			t.Errorf("catga %v prints %q, want nothing but JSON", args, out)
		}
	}
	if out := s.runInTerminal(t, export, "state", "import", "source", "-"); !strings.Contains(out, "\rChecking") {
		t.Errorf("an import for a person prints %q, want its progress", out)
	}
}

func TestTerminalGetsAnEscapedReply(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	nc, err := s.srv.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	n.HandleRaw("greet", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
		return cluster.Raw{Data: []byte("a\u200cb\x1b\xff\nc")}, nil
	})
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}

	if got, want := s.runInTerminal(t, "", "call", "greet", "{}"), `a\u200cb\u001b\xff`+"\nc\n"; got != want {
		t.Errorf("got the reply %q, want %q", got, want)
	}
}
