package releasetest

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// maxUnused is how long the cache keeps a program that no test has asked for.
const maxUnused = 14 * 24 * time.Hour

// locateCache returns a directory in the user's cache, and creates it if necessary.
func locateCache(subdirectory string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "catga-releases", subdirectory)
	return dir, os.MkdirAll(dir, 0o755)
}

// buildRelease is [BuildProgram] for a release. It keeps the executable, because the Go build cache does not spare the
// linker, and builds it again only if src, the tags, the go.mod in deps or the toolchain changes.
func buildRelease(commit, deps, src string, tags ...string) (string, error) {
	cache, err := locateCache("programs")
	if err != nil {
		return "", err
	}
	key, err := hashInputs(deps, src, tags)
	if err != nil {
		return "", err
	}
	cached := filepath.Join(cache, commit+"-"+key+".exe")
	if now := time.Now(); os.Chtimes(cached, now, now) == nil {
		return cached, nil
	}
	removeUnused(cache)
	tree, err := Checkout(commit)
	if err != nil {
		return "", err
	}
	staging, err := os.MkdirTemp(cache, "staging-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(staging)
	w, err := newWorkspace(staging, tree, deps)
	if err != nil {
		return "", err
	}
	built, err := w.build(src, tags...)
	if err != nil {
		return "", err
	}
	// On Windows, the rename fails if a concurrent test is already running the same program.
	if err := os.Rename(built, cached); err != nil && !exists(cached) {
		return "", err
	}
	return cached, nil
}

// hashInputs returns a hash of everything but the release on which an executable depends.
func hashInputs(deps, src string, tags []string) (string, error) {
	toolchain, err := runCommand(deps, "go", "env", "GOVERSION", "GOOS", "GOARCH", "GOFLAGS", "GOEXPERIMENT", "CGO_ENABLED")
	if err != nil {
		return "", err
	}
	versions, err := os.ReadFile(filepath.Join(deps, "go.mod"))
	if err != nil {
		return "", err
	}
	hash := sha256.New()
	fmt.Fprintf(hash, "%q %q %q", toolchain, versions, tags)
	files := os.DirFS(src)
	err = fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(files, path)
		fmt.Fprintf(hash, "%q %q", path, data)
		return err
	})
	return fmt.Sprintf("%.8x", hash.Sum(nil)), err
}

// removeUnused keeps the cache from growing with every change of a program. A failure only costs space.
func removeUnused(cache string) {
	entries, _ := os.ReadDir(cache)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > maxUnused {
			_ = os.RemoveAll(filepath.Join(cache, entry.Name()))
		}
	}
}
