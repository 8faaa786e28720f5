package presence

import (
	"iter"
	"slices"
	"sort"
	"strings"
)

// This file has no clock and does no I/O.

const maxLeafKeys = 256

// index is a sorted set of keys: a B+ tree with two levels. A million keys need a few thousand leaves, which are cheap
// enough to shift whenever a leaf splits. No leaf is empty.
type index struct{ leaves [][]string }

// seek returns the position of the first key that is not less than key, or the end of the last leaf.
func (x *index) seek(key string) (leaf, offset int) {
	leaf = sort.Search(len(x.leaves)-1, func(i int) bool { return x.leaves[i][len(x.leaves[i])-1] >= key })
	offset, _ = slices.BinarySearch(x.leaves[leaf], key)
	return leaf, offset
}

// insert requires that the key is absent.
func (x *index) insert(key string) {
	if len(x.leaves) == 0 {
		x.leaves = [][]string{{key}}
		return
	}

	leaf, offset := x.seek(key)
	keys := slices.Insert(x.leaves[leaf], offset, key)
	x.leaves[leaf] = keys

	if len(keys) >= maxLeafKeys {
		half := len(keys) / 2
		x.leaves = slices.Replace(x.leaves, leaf, leaf+1, slices.Clone(keys[:half]), slices.Clone(keys[half:]))
	}
}

// delete requires that the key is present.
func (x *index) delete(key string) {
	leaf, offset := x.seek(key)
	keys := slices.Delete(x.leaves[leaf], offset, offset+1)

	switch {
	case len(keys) == 0:
		x.leaves = slices.Delete(x.leaves, leaf, leaf+1)
	case len(keys) < cap(keys)/4: // A few long-lived keys must not keep the memory of a full leaf.
		x.leaves[leaf] = slices.Clone(keys)
	default:
		x.leaves[leaf] = keys
	}
}

// withPrefix yields the keys that start with prefix, in order.
func (x *index) withPrefix(prefix string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if len(x.leaves) == 0 {
			return
		}

		leaf, offset := x.seek(prefix)
		for _, keys := range x.leaves[leaf:] {
			for _, key := range keys[offset:] {
				if !strings.HasPrefix(key, prefix) || !yield(key) {
					return
				}
			}
			offset = 0
		}
	}
}
