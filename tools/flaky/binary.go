package main

import (
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// binary is a test binary that has run its quick tier.
type binary struct {
	Package string
	Path    string
	Dir     string        // the directory of the package
	CPU     time.Duration // used by the quick tier, including child processes
}

// keepBinary is the -exec program of go test. It runs a test binary, and saves it in dir for loadBinaries.
func keepBinary(dir, path string, args []string) error {
	build, err := buildinfo.ReadFile(path)
	if err != nil {
		return err
	}
	dir, err = os.MkdirTemp(dir, "")
	if err != nil {
		return err
	}
	b := binary{Package: strings.TrimSuffix(build.Path, ".test"), Path: filepath.Join(dir, filepath.Base(path))}
	b.Dir, err = os.Getwd()
	if err != nil {
		return err
	}
	cmd := exec.Command(path, args...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return err
	}
	b.CPU = measureCPU(cmd)
	data, err := json.Marshal(b)
	if err != nil {
		return err
	}
	return errors.Join(os.Link(path, b.Path), os.WriteFile(b.Path+".json", data, 0o600))
}

func loadBinaries(dir string) ([]binary, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*", "*.json"))
	if err != nil {
		return nil, err
	}
	binaries := make([]binary, len(paths))
	for i, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(data, &binaries[i]); err != nil {
			return nil, err
		}
	}
	return binaries, nil
}

func (b binary) listExamples() ([]string, error) {
	cmd := exec.Command(b.Path, "-test.list=^Example")
	cmd.Dir = b.Dir
	names, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the examples of %s: %w", b.Package, err)
	}
	return strings.Fields(string(names)), nil
}

func (b binary) runTests(names []string, out io.Writer) (*results, error) {
	cmd := exec.Command("go", "tool", "test2json", "-p", b.Package, b.Path,
		"-test.v=test2json", "-test.paniconexit0", "-test.timeout=20m", "-test.run=^("+strings.Join(names, "|")+")$")
	cmd.Dir = b.Dir
	start := time.Now()
	r, err := collectResults(cmd, firstRun, out)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "%s: %s in %.1f s (%.1f s of CPU time)\n", b.Package, r, time.Since(start).Seconds(), measureCPU(cmd).Seconds())
	return r, nil
}

func measureCPU(exited *exec.Cmd) time.Duration {
	return exited.ProcessState.UserTime() + exited.ProcessState.SystemTime()
}
