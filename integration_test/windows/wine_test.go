//go:build wine

package windows

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// wine is a private Wine installation with a Windows build of examples/quickstart.
type wine struct {
	env     []string
	program string
}

func setUpWine(t *testing.T) *wine {
	t.Helper()
	dir := t.TempDir()
	prefix := filepath.Join(dir, "prefix")
	w := &wine{
		// The overrides keep Wine from offering to download Mono and Gecko, and from creating desktop menus.
		env:     append(os.Environ(), "WINEPREFIX="+prefix, "WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe="),
		program: filepath.Join(dir, "quickstart.exe"),
	}
	run(t, append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0"),
		"go", "build", "-C", "../../examples", "-o", w.program, "./quickstart")

	t.Cleanup(func() {
		for _, flag := range []string{"--kill", "--wait"} { // Both apply to this prefix only.
			cmd := exec.Command("wineserver", flag)
			cmd.Env = w.env
			_ = cmd.Run() // It fails if the server has already exited.
		}
	})
	run(t, w.env, "wine", "wineboot", "--init")
	// Go loads system libraries from system32 only.
	run(t, nil, "x86_64-w64-mingw32-gcc", "-shared", "-o", filepath.Join(prefix, "drive_c/windows/system32/bcryptprimitives.dll"),
		"testdata/bcryptprimitives.c", "-ladvapi32")
	return w
}

// run runs a command to its end.
func run(t *testing.T, env []string, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	output := logFile(t)
	cmd.Env, cmd.Stdout, cmd.Stderr = env, output, output
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, contents(output))
	}
}

// start runs the program in dir, and returns a function that kills it.
func (w *wine) start(t *testing.T, dir string, env ...string) (kill func()) {
	t.Helper()
	cmd := exec.Command("wine", w.program)
	output := logFile(t)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, output, output
	cmd.Env = append(append(cmd.Env, w.env...), env...)
	check(t, cmd.Start())
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	t.Cleanup(func() {
		kill()
		if t.Failed() {
			t.Logf("output with %v:\n%s", env, contents(output))
		}
	})
	return kill
}

// logFile returns a file for the output of a process. A pipe would stay open in the services that Wine starts.
func logFile(t *testing.T) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "output"))
	check(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func contents(f *os.File) []byte {
	text, _ := os.ReadFile(f.Name())
	return bytes.TrimSpace(text)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
