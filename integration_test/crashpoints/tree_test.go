//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// tree is a copy of a directory in memory, by relative path. Like most copies, it has no modification times.
type tree map[string]entry

type entry struct {
	isDir   bool
	content string
}

func isWithin(name, dir string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }

// refresh reads a file or a directory below root again.
func (tr tree) refresh(root, name string) {
	maps.DeleteFunc(tr, func(other string, _ entry) bool { return isWithin(other, name) })
	must(0, fs.WalkDir(os.DirFS(root), name, func(file string, found fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist), file == ".":
		case err != nil:
			return err
		case found.IsDir():
			tr[file] = entry{isDir: true}
		default:
			tr[file] = entry{content: string(must(os.ReadFile(filepath.Join(root, file))))}
		}
		return nil
	}))
}

func (tr tree) writeTo(root string) {
	for _, name := range slices.Sorted(maps.Keys(tr)) {
		if tr[name].isDir {
			must(0, os.MkdirAll(filepath.Join(root, name), 0o700))
		} else {
			must(0, os.WriteFile(filepath.Join(root, name), []byte(tr[name].content), 0o600))
		}
	}
}

// hashDir identifies the content of a directory.
func (tr tree) hashDir(dir string) string {
	sum := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(tr)) {
		if isWithin(name, dir) {
			fmt.Fprintln(sum, name, len(tr[name].content), tr[name].content)
		}
	}
	return string(sum.Sum(nil))
}
