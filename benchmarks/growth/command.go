package growth

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// buildCommand builds the catga command of the workspace in a directory, and returns its path.
func buildCommand(ctx context.Context, dir string) (string, error) {
	path := filepath.Join(dir, "catga.exe") // Only Windows needs the extension.
	if out, err := exec.CommandContext(ctx, "go", "build", "-o", path, "github.com/catga/catga-go/cmd/catga").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the catga command, or pass -catga: %w: %s", err, out)
	}
	return path, nil
}

// runCommand runs the catga command against the servers of the trial, and decodes its output.
func (t *trial) runCommand(ctx context.Context, output any, args ...string) error {
	var stderr strings.Builder
	command := exec.CommandContext(ctx, t.command, append(args, "--server", t.url, "--cluster", "growth", "--output", "json")...)
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		return fmt.Errorf("catga %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}

	t.commandCPU += command.ProcessState.UserTime() + command.ProcessState.SystemTime()
	return json.Unmarshal(out, output)
}

// runBulkCommand runs a command that has to change t.size jobs or dead letters.
func (t *trial) runBulkCommand(ctx context.Context, args ...string) error {
	var output struct{ Done int }
	if err := t.runCommand(ctx, &output, append(args, "--yes")...); err != nil {
		return err
	}
	return expect("done", output.Done, t.size)
}
