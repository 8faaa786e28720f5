package presence

import (
	"iter"
	"slices"
	"sort"
	"strings"
)

// This file has no clock and does no I/O.

const maxLeafKeys = 128

// index is a sorted map: a B+ tree with two levels. A million keys need about ten thousand leaves, which are cheap enough
// to shift whenever a leaf splits. No leaf is empty.
type index[V any] struct{ leaves []leaf[V] }

type leaf[V any] struct {
	floor string // It separates these keys from those of the previous leaf. The first leaf ignores it.
	pairs []pair[V]
}

type pair[V any] struct {
	key   string
	value V
}

// seek returns the position that key has or would have.
func (x *index[V]) seek(key string) (at, offset int) {
	at = sort.Search(len(x.leaves)-1, func(i int) bool { return x.leaves[i+1].floor > key })
	pairs := x.leaves[at].pairs
	offset = sort.Search(len(pairs), func(i int) bool { return pairs[i].key >= key })
	return at, offset
}

// insert requires that the key is absent.
func (x *index[V]) insert(key string, value V) {
	if len(x.leaves) == 0 {
		x.leaves = make([]leaf[V], 1)
	}

	at, offset := x.seek(key)
	x.leaves[at].pairs = slices.Insert(x.leaves[at].pairs, offset, pair[V]{key, value})

	if len(x.leaves[at].pairs) >= maxLeafKeys {
		x.split(at)
	}
}

func (x *index[V]) split(at int) {
	pairs := x.leaves[at].pairs
	half := len(pairs) / 2
	upper := leaf[V]{floor: pairs[half].key, pairs: slices.Clone(pairs[half:])}

	x.leaves[at].pairs = slices.Clone(pairs[:half])
	x.leaves = slices.Insert(x.leaves, at+1, upper)
}

// delete requires that the key is present.
func (x *index[V]) delete(key string) {
	at, offset := x.seek(key)
	pairs := slices.Delete(x.leaves[at].pairs, offset, offset+1)

	switch {
	case len(pairs) == 0:
		x.leaves = slices.Delete(x.leaves, at, at+1)
	case len(pairs) < cap(pairs)/4: // A few long-lived keys must not keep the memory of a full leaf.
		x.leaves[at].pairs = slices.Clone(pairs)
	default:
		x.leaves[at].pairs = pairs
	}
}

// withPrefix yields the values of the keys that start with prefix, in the order of the keys.
func (x *index[V]) withPrefix(prefix string) iter.Seq[V] {
	return func(yield func(V) bool) {
		if len(x.leaves) == 0 {
			return
		}

		at, offset := x.seek(prefix)
		for _, l := range x.leaves[at:] {
			for _, p := range l.pairs[offset:] {
				if !strings.HasPrefix(p.key, prefix) || !yield(p.value) {
					return
				}
			}
			offset = 0
		}
	}
}
