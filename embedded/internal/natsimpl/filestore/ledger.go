package filestore

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/embedded/internal/durable"
)

const (
	// ledgerFile is in a directory that every nats-server removes when it starts. A ledger therefore never outlives a run
	// of an earlier release or of a plain nats-server, which would not keep it up to date.
	ledgerFile = ".snap-staging/catga.ledger"
	// concurrentSyncs lets a slow disk combine the syncs of a seal.
	concurrentSyncs = 16
)

// ledger records what a store must contain. Its JSON form is part of the storage format.
type ledger struct {
	Nonce string          `json:"nonce"` // tells one loss from an identical later one
	Marks map[string]Mark `json:"marks"` // by stream
	// Files is set only by a clean stop, and makes the ledger a seal.
	Files map[string]sealedFile `json:"files"`
}

func (l ledger) isSeal() bool { return l.Files != nil }

// Mark is the high-water mark of a stream.
type Mark struct {
	Created time.Time `json:"created"`
	LastSeq uint64    `json:"last_seq"`
	// IsLazy says that later writes are not synced immediately. A power failure can then keep the removal of the block that
	// had LastSeq, and lose the next one.
	IsLazy bool `json:"is_lazy,omitempty"`
	// End is where the blocks ended after LastSeq was written. It is the zero value if that is unknown.
	End Position `json:"end,omitzero"`
}

// Position is a place in the blocks of a stream.
type Position struct {
	Block  int   `json:"block"`
	Offset int64 `json:"offset"`
}

// covers reports whether a record at p may have been written before the mark.
func (m Mark) covers(p Position) bool {
	isBefore := cmp.Or(cmp.Compare(p.Block, m.End.Block), cmp.Compare(p.Offset, m.End.Offset)) < 0
	return isBefore || m.End == Position{}
}

// FindEnd returns where the blocks of a running stream end, or the zero value if they have changed meanwhile.
func (s *Store) FindEnd(stream string) Position {
	d := New(s.root).streamDir(stream) // Listing the blocks can change a Store, and the caller is a background task.
	last := slices.Max(append(d.listBlocks(), 0))
	info, err := os.Stat(d.resolve(d.blockFile(last)))
	if err != nil {
		return Position{}
	}
	return Position{last, info.Size()}
}

type sealedFile struct {
	Size int64 `json:"size"`
	// CRC is omitted for all but the last block of a directory. Their records have checksums, so a stop need not read them.
	CRC *uint32 `json:"crc,omitempty"`
}

// readLedger returns the zero value if the ledger is missing or damaged. The store is then checked as after a crash.
func (s *Store) readLedger() (l ledger) {
	if durable.ReadJSON(s.resolve(ledgerFile), &l) != nil {
		return ledger{}
	}
	return l
}

func (s *Store) writeLedger(l ledger) error {
	file := s.resolve(ledgerFile)
	if err := os.Mkdir(filepath.Dir(file), 0o700); err == nil {
		durable.SyncDir(s.root)
	}
	l.Nonce = rand.Text()
	return durable.WriteJSON(file, l)
}

// WriteMarks records how far the streams of a running server have been written.
func (s *Store) WriteMarks(marks map[string]Mark) error { return s.writeLedger(ledger{Marks: marks}) }

// Seal syncs the files of a stopped server and records them, so that the next check finds any change.
func (s *Store) Seal(marks map[string]Mark) error {
	before, err := s.listFiles(streamsDir, groupsDir)
	if err != nil {
		return err
	}
	if err := s.syncFiles(slices.Collect(maps.Keys(before))); err != nil {
		return err
	}
	lastBlocks := map[string]int{}
	for file := range before {
		if index, ok := parseBlockName(path.Base(file)); ok {
			lastBlocks[path.Dir(file)] = max(lastBlocks[path.Dir(file)], index)
		}
	}
	files := map[string]sealedFile{}
	for file, stat := range before {
		_, isBeingReplaced := before[file+".tmp"]
		if isBeingReplaced || path.Ext(file) == ".tmp" || path.Base(file) == indexName {
			continue
		}
		index, isBlock := parseBlockName(path.Base(file))
		if isBlock && s.knowsFormat() && index < lastBlocks[path.Dir(file)] {
			files[file] = sealedFile{Size: stat.size}
			continue
		}
		crc, err := s.sumFile(file)
		if err != nil {
			return err
		}
		files[file] = sealedFile{Size: stat.size, CRC: &crc}
	}
	// The shutdown of nats-server does not wait for all of its goroutines.
	if after, err := s.listFiles(streamsDir, groupsDir); err != nil || !maps.Equal(before, after) {
		return errors.Join(errors.New("its files are still changing"), err)
	}
	return s.writeLedger(ledger{Marks: marks, Files: files})
}

type fileStat struct{ size, modified int64 }

// listFiles returns the files in some directories, except those that nats-server is deleting.
func (s *Store) listFiles(dirs ...string) (map[string]fileStat, error) {
	files := map[string]fileStat{}
	visit := func(file string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case !entry.IsDir():
			info, err := entry.Info()
			if err == nil {
				files[file] = fileStat{info.Size(), info.ModTime().UnixNano()}
			}
			return ignoreMissing(err)
		case strings.HasPrefix(entry.Name(), "."), entry.Name() == "__msgs__", entry.Name() == batchesName:
			return fs.SkipDir
		}
		return nil
	}

	var errs []error
	for _, dir := range dirs {
		errs = append(errs, fs.WalkDir(os.DirFS(s.root), dir, visit))
	}
	return files, errors.Join(errs...)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// syncFiles syncs the files that still exist, and the directories that lead to them.
func (s *Store) syncFiles(files []string) error {
	errs := make([]error, len(files))
	slots := make(chan struct{}, concurrentSyncs)
	var syncing sync.WaitGroup
	spawn := func(run func()) {
		slots <- struct{}{}
		syncing.Go(func() {
			run()
			<-slots
		})
	}
	seen := map[string]bool{}
	for n, file := range files {
		spawn(func() { errs[n] = ignoreMissing(durable.SyncFile(s.resolve(file))) })
		for dir := path.Dir(file); !seen[dir]; dir = path.Dir(dir) {
			seen[dir] = true
			spawn(func() { durable.SyncDir(s.resolve(dir)) })
		}
	}
	syncing.Wait()
	return errors.Join(errs...)
}

func (s *Store) sumFile(file string) (uint32, error) {
	f, err := os.Open(s.resolve(file))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	sum := crc32.NewIEEE()
	_, err = io.Copy(sum, f)
	return sum.Sum32(), err
}

func (s *Store) compareWithSeal(r *Report) {
	for _, file := range slices.Sorted(maps.Keys(s.ledger.Files)) {
		if s.isCanceled() {
			return
		}
		if problem := s.compareFile(file, s.ledger.Files[file]); problem != "" {
			r.findOwner(file).addDamage(file, problem)
		}
	}
}

func (s *Store) compareFile(file string, want sealedFile) (problem string) {
	info, err := os.Stat(s.resolve(file))
	switch {
	case err != nil:
		return s.describeReadError(err)
	case info.Size() != want.Size:
		return fmt.Sprintf("has %d bytes instead of %d", info.Size(), want.Size)
	case want.CRC == nil:
		return ""
	}
	switch crc, err := s.sumFile(file); {
	case err != nil:
		return s.describeReadError(err)
	case crc != *want.CRC:
		return "has changed since the server stopped"
	}
	return ""
}
