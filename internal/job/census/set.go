package census

import (
	"cmp"
	"slices"
)

// Range is the sequences from Low to High, including both.
type Range struct{ Low, High uint64 }

// Set is a set of sequences, as disjoint ranges in ascending order. Its methods never modify it.
type Set []Range

// NewSet returns the union of ranges that are in any order, and may overlap.
func NewSet(ranges []Range) Set {
	sorted := slices.Clone(ranges)
	slices.SortFunc(sorted, func(a, b Range) int { return cmp.Compare(a.Low, b.Low) })

	var s Set
	for _, r := range sorted {
		if last := len(s) - 1; last >= 0 && r.Low <= s[last].High+1 {
			s[last].High = max(s[last].High, r.High)
		} else {
			s = append(s, r)
		}
	}
	return s
}

// Contains reports whether a sequence is in the set.
func (s Set) Contains(seq uint64) bool {
	i := s.findRange(seq)
	return i < len(s) && s[i].Low <= seq
}

// findRange returns the index of the first range that does not end before seq.
func (s Set) findRange(seq uint64) int {
	i, _ := slices.BinarySearchFunc(s, seq, func(r Range, seq uint64) int { return cmp.Compare(r.High, seq) })
	return i
}

// Union returns the sequences that are in either set.
func (s Set) Union(other Set) Set { return NewSet(slices.Concat(s, other)) }

// Without returns the sequences that are not in the other set.
func (s Set) Without(other Set) Set {
	var rest Set
	for _, r := range s {
		for i := other.findRange(r.Low); i < len(other) && other[i].Low <= r.High; i++ {
			if other[i].Low > r.Low {
				rest = append(rest, Range{r.Low, other[i].Low - 1})
			}
			r.Low = other[i].High + 1
		}
		if r.Low <= r.High {
			rest = append(rest, r)
		}
	}
	return rest
}

// ListFrom returns the first n sequences of the set that are at least from.
func (s Set) ListFrom(from uint64, n int) []uint64 {
	var seqs []uint64
	for i := s.findRange(from); i < len(s) && len(seqs) < n; i++ {
		for seq := max(s[i].Low, from); seq <= s[i].High && len(seqs) < n; seq++ {
			seqs = append(seqs, seq)
		}
	}
	return seqs
}

// FindNewest returns the sequence from which on the set has n sequences, or 0 if it has fewer.
func (s Set) FindNewest(n uint64) uint64 {
	for _, r := range slices.Backward(s) {
		size := r.High - r.Low + 1
		if size >= n {
			return r.High + 1 - n
		}
		n -= size
	}
	return 0
}
