package filestore

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
)

const (
	streamsDir = server.DEFAULT_GLOBAL_ACCOUNT + "/streams"
	groupsDir  = server.DEFAULT_SYSTEM_ACCOUNT + "/_js_"
	// indexName is a cache with a checksum, which nats-server rebuilds from the blocks.
	indexName = "index.db"
	// expiryName is a cache of the times at which messages expire, which nats-server also rebuilds.
	expiryName = "thw.db"
	// stagedSuffix marks a configuration or its key that nats-server has written, and renames once it has written the checksum.
	stagedSuffix = ".new"
	// tempSuffix marks a small file that nats-server is writing, and renames next.
	tempSuffix = ".tmp"
	// probePrefix starts the name of the empty file with which nats-server tests that it can write to a directory.
	probePrefix = "_test_"
)

// Store is the directory in which a nats-server keeps its streams. It is not safe for concurrent use.
type Store struct {
	root    string
	keys    []string
	support natsimpl.Support

	// Check sets these fields.
	ledger     ledger
	isCanceled func() bool
	accessErr  error // the first failure to read a file that says nothing about its content

	// These buffers hold one block at a time.
	stored    bytes.Buffer
	decrypted []byte
}

// New returns the store in a directory. Its files may be encrypted with any of the keys, of which the first is current.
func New(root string, keys ...string) *Store {
	return &Store{root: root, keys: keys, support: natsimpl.LinkedSupport()}
}

func (s *Store) knowsFormat() bool { return s.support != natsimpl.Unknown }

// resolve returns the full path of a file in the store.
func (s *Store) resolve(file string) string { return filepath.Join(s.root, filepath.FromSlash(file)) }

func (s *Store) readFile(file string) ([]byte, error) { return os.ReadFile(s.resolve(file)) }

func (s *Store) exists(file string) bool {
	_, err := os.Stat(s.resolve(file))
	return !errors.Is(err, fs.ErrNotExist)
}

// listNames returns the entries of a directory, except those that nats-server has marked as deleted with a dot.
func (s *Store) listNames(dir string) (names []string) {
	entries, err := os.ReadDir(s.resolve(dir))
	s.recordAccessError(err)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
	}
	return names
}

func (s *Store) recordAccessError(err error) {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		s.accessErr = cmp.Or(s.accessErr, err)
	}
}

// describeReadError returns the problem of a file that cannot be read.
func (s *Store) describeReadError(err error) string {
	s.recordAccessError(err)
	if errors.Is(err, fs.ErrNotExist) {
		return "is missing"
	}
	return "cannot be read: " + err.Error()
}

// reportUnreadable reports a small file that cannot be read, parsed or verified. An unverified version of nats-server may
// have another way to recover it.
func (s *Store) reportUnreadable(c *Copy, file string, err error) {
	if problem := s.describeReadError(err); s.support == natsimpl.Verified {
		c.addDamage(file, problem)
	} else {
		c.Doubts = append(c.Doubts, Damage{file, problem})
	}
}

// dropBuffers frees the memory of the largest block, because a Store lives as long as its server.
func (s *Store) dropBuffers() { s.stored, s.decrypted = bytes.Buffer{}, nil }
