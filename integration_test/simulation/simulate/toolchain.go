package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// pinnedToolchain is the version of Go for which overlay.go is written. Any release can change the patched lines, or the
// order in which a saved case runs, so raise it together with the overlay.
const pinnedToolchain = "go1.27.5"

// findToolchain returns the GOROOT of the pinned toolchain, which the go command downloads unless it is the installed one.
// If the download fails, the installed toolchain is worth a try.
func findToolchain(ctx context.Context, dir string) (string, error) {
	installed, err := runGo(ctx, dir, "env", "GOROOT")
	if err != nil {
		return "", err
	}
	pinned, err := runGoWith(ctx, dir, "go", []string{"GOTOOLCHAIN=" + pinnedToolchain}, "env", "GOROOT")
	if err != nil {
		fmt.Fprintf(os.Stderr, "cannot get %s; using the installed toolchain: %v\n", pinnedToolchain, err)
		return installed, nil
	}
	if pinned == installed {
		return installed, nil
	}
	// A downloaded toolchain is in the module cache, whose paths the go command refuses in an overlay.
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	link := filepath.Join(cache, "catga-simulator-"+pinnedToolchain)
	if target, _ := os.Readlink(link); target != pinned {
		_ = os.Remove(link) // The module cache has moved, or there is no link yet.
	}
	if err := os.Symlink(pinned, link); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return link, nil
}
