package releasetest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
)

// The commits of the releases.
const (
	First    = "a1237d8"  // has the packages cluster, embedded, embedded/admin, kvregistry and routing
	Second   = "bf67d1d"  // adds all other public packages and the catga command
	Third    = "0cb1e6f"  // adds events, lanes, workflows, coalesced jobs and the package embedded/failover
	Fourth   = "019a070"  // adds undos, AwaitAny, Push, TryStep, batches of jobs and shared limits
	Fifth    = "ec644bba" // adds continued and replaced jobs, large inputs, outbox cancellations and weights
	Sixth    = "d23e532a" // adds spreads, readiness, manifests of backups and identities of embedded clusters
	Seventh  = "677deb73" // adds leases, lifelines and the baselines of spreads
	Eighth   = "298907ed" // adds named peers, fair locks, paired lifelines and the election timeout of 1 s
	Ninth    = "33c9401d" // adds the package presence, prefixes of state, old tokens and the election timeout of 1.5 s
	Tenth    = "f97b8685" // adds the eviction of departed nodes, flow control of presence, and its lists for operators
	Eleventh = "f4d5127d" // adds transactions and TTLs of state, paused schedules, assigned tasks and MailNone
	Twelfth  = "f2933be1" // adds the outbox of state stores, and streams that grow
)

// Previous is the latest release. Only its documented programs must keep working, and only its nodes must work beside those
// of the working tree, in a rolling update or a rollback. The stored data of every release must open.
const Previous = Twelfth

// Module is the path of the root module.
const Module = "github.com/catga/catga-go"

// Checkout returns a directory with the files of a commit. Callers must not modify it.
//
// The directory is in the user's cache directory and outlives the test. Paths are part of the keys of the Go build
// cache, so a temporary directory would compile the release again in every run.
func Checkout(commit string) (string, error) {
	parent, err := locateCache("")
	if err != nil {
		return "", err
	}
	dir := filepath.Join(parent, commit)
	if exists(dir) {
		return dir, nil
	}
	staging, err := os.MkdirTemp(parent, "staging-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(staging)
	root, err := Root()
	if err != nil {
		return "", err
	}
	archive, files := filepath.Join(staging, "files.tar"), filepath.Join(staging, "files")
	if _, err := runCommand(root, "git", "archive", "--prefix=files/", "-o", archive, commit); err != nil {
		return "", fmt.Errorf("read release %s (in a shallow clone, run `git fetch --unshallow`): %w", commit, err)
	}
	if _, err := runCommand(staging, "tar", "xf", archive); err != nil {
		return "", err
	}
	// The rename fails if a concurrent test has checked out the same commit first.
	if err := os.Rename(files, dir); err != nil && !exists(dir) {
		return "", err
	}
	return dir, nil
}

// Root returns the root directory of the working tree.
func Root() (string, error) {
	out, err := runCommand(".", "git", "rev-parse", "--show-toplevel")
	return strings.TrimSpace(string(out)), err
}

// A workspace is the directory of a scratch module that depends on one version of Catga.
type workspace string

// newWorkspace turns the empty directory dir into a module that imports Catga, including the otel and redis modules,
// from the source in tree.
//
// Other dependencies have at least the versions that the module in the directory deps requires. With a module of the
// working tree, a release shares the compiled nats-server with all other tests. With tree, it keeps its own versions.
func newWorkspace(dir, tree, deps string) (workspace, error) {
	edit := []string{"mod", "edit", "-module=program"}
	sumFiles := []string{filepath.Join(deps, "go.sum")}
	for _, nested := range []string{"", "otel", "redis"} {
		if src := filepath.Join(tree, nested); exists(src) {
			module := path.Join(Module, nested)
			edit = append(edit, "-require="+module+"@v0.999.0", "-replace="+module+"="+src)
			sumFiles = append(sumFiles, filepath.Join(src, "go.sum"))
		}
	}
	err := errors.Join(
		concatenateFiles(filepath.Join(dir, "go.mod"), filepath.Join(deps, "go.mod")),
		concatenateFiles(filepath.Join(dir, "go.sum"), sumFiles...),
	)
	if err == nil {
		_, err = runCommand(dir, "go", edit...)
	}
	return workspace(dir), err
}

func concatenateFiles(dst string, sources ...string) error {
	var all []byte
	for _, src := range sources {
		data, err := os.ReadFile(src)
		if err != nil {
			return err
		}
		all = append(all, data...)
	}
	return os.WriteFile(dst, all, 0o600)
}

// goMu serializes the builds. With a cold cache, concurrent ones would each compile the same dependencies.
var goMu sync.Mutex

// build copies the main package in the directory src into the workspace, builds it with the given build tags, and
// returns the path of the executable. A workspace holds one program.
func (w workspace) build(src string, tags ...string) (string, error) {
	if err := os.CopyFS(filepath.Join(string(w), "src"), os.DirFS(src)); err != nil {
		return "", err
	}
	bin := filepath.Join(string(w), "program.exe") // Windows needs the extension, and other systems ignore it.

	goMu.Lock()
	defer goMu.Unlock()
	_, err := runCommand(string(w), "go", "build", "-mod=mod", "-tags="+strings.Join(tags, ","), "-ldflags=-w", "-o", bin, "./src")
	return bin, err
}

// BuildProgram builds the main package in the directory src against a release, or against the working tree if commit is
// empty, and returns the path of the executable. The other dependencies are those of the module in deps, or of the root
// module if deps is empty. dir is an empty scratch directory. The program of a release is cached, so callers must not
// modify it.
func BuildProgram(dir, commit, deps, src string, tags ...string) (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}
	deps = cmp.Or(deps, root)
	if commit != "" {
		return buildRelease(commit, deps, src, tags...)
	}
	w, err := newWorkspace(dir, root, deps)
	if err != nil {
		return "", err
	}
	return w.build(src, tags...)
}

// runCommand runs a command in dir. The error includes the command's standard error.
func runCommand(dir, name string, args ...string) ([]byte, error) {
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), "GOWORK=off")
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, &stderr)
	}
	return out, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
