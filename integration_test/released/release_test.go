//go:build long

package released_test

import (
	"os"
	"sync"

	"github.com/catga/catga-go/internal/releasetest"
)

// A version is a release or the working tree. Its workspace and program are built once, on first use.
type version struct {
	commit    string // empty for the working tree
	workspace func() (releasetest.Workspace, error)
	program   func() (string, error) // the executable of testdata/service
}

var (
	current  = newVersion("", currentDeps)
	releases = []*version{newVersion(releasetest.First, currentDeps), newVersion(releasetest.Second, currentDeps)}
)

// dependencies says which versions of nats-server and nats.go a program links.
type dependencies int

const (
	currentDeps  dependencies = iota // those of the working tree, which are compiled already
	releasedDeps                     // those of the release
)

func newVersion(commit string, deps dependencies) *version {
	v := &version{commit: commit}
	v.workspace = sync.OnceValues(func() (releasetest.Workspace, error) {
		root, err := releasetest.Root()
		if err != nil {
			return "", err
		}
		tree := root
		if commit != "" {
			if tree, err = releasetest.Checkout(commit); err != nil {
				return "", err
			}
		}
		dir, err := os.MkdirTemp(buildDir, commit)
		if err != nil {
			return "", err
		}
		if deps == releasedDeps {
			return releasetest.NewWorkspace(dir, tree, tree)
		}
		return releasetest.NewWorkspace(dir, tree, root)
	})
	v.program = sync.OnceValues(func() (string, error) {
		w, err := v.workspace()
		if err != nil {
			return "", err
		}
		if v.hasStores() {
			return w.Build("testdata/service", "stores")
		}
		return w.Build("testdata/service")
	})
	return v
}

// hasStores reports whether the version has jobs, state and topics.
func (v *version) hasStores() bool { return v.commit != releasetest.First }
