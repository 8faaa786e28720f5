package state

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/catga/catga-go/internal/wire"
)

// nameOverhead is the memory of a keyName in a tree, apart from its text.
const nameOverhead = 80

// keyName is a key that may have a value.
type keyName struct {
	key      string
	escaped  string // as in its subject, which another program may have spelled differently
	revision uint64 // of the last value that was seen, or 0 if only the name is known
}

func newKeyName(escaped string, revision uint64) keyName {
	escaped = strings.Clone(escaped) // It is a part of a larger string.
	name := keyName{key: escaped, escaped: escaped, revision: revision}
	if strings.Contains(escaped, "=") {
		name.key = wire.Unescape(escaped)
	}
	return name
}

func (n keyName) bytes() int {
	if n.key == n.escaped {
		return nameOverhead + len(n.key)
	}
	return nameOverhead + len(n.key) + len(n.escaped)
}

// nameSet is a sorted set of names that is safe for concurrent use.
type nameSet struct {
	isStale atomic.Bool // A reader has found that NATS has lost writes.

	mu    sync.Mutex
	tree  *btree.BTreeG[keyName]
	bytes int
}

func newNameSet() *nameSet {
	byKey := func(a, b keyName) bool { return a.key < b.key }
	return &nameSet{tree: btree.NewBTreeGOptions(byKey, btree.Options{NoLocks: true})}
}

func (s *nameSet) add(name keyName) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.bytes += name.bytes()
	if old, exists := s.tree.Set(name); exists {
		s.bytes -= old.bytes()
	}
}

// forget removes a name, unless the set knows of a value with a later revision.
func (s *nameSet) forget(name keyName) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if old, _ := s.tree.Get(name); old.escaped == name.escaped && old.revision <= name.revision {
		s.tree.Delete(old)
		s.bytes -= old.bytes()
	}
}

func (s *nameSet) measure() (names, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tree.Len(), s.bytes
}

// freeze returns the current names. That takes constant time, because the tree is copied on write.
func (s *nameSet) freeze() frozenNames {
	s.mu.Lock()
	defer s.mu.Unlock()
	return frozenNames{s.tree.Copy()}
}

// frozenNames never change.
type frozenNames struct{ tree *btree.BTreeG[keyName] }

// take returns the first n names of a query.
func (f frozenNames) take(q Query, n int) (names []keyName) {
	collect := func(name keyName) bool {
		if q.matches(name.key) {
			names = append(names, name)
			return len(names) < n
		}
		return name.key == q.After
	}

	if !q.Reverse {
		f.tree.Ascend(keyName{key: max(q.Prefix, q.After)}, collect)
		return names
	}

	const maxKeyBytes = 1000
	end := q.Prefix + strings.Repeat("\xff", maxKeyBytes)
	if q.After != "" {
		end = min(end, q.After)
	}
	f.tree.Descend(keyName{key: end}, collect)
	return names
}
