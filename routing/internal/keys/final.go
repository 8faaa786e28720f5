package keys

import (
	"maps"
	"slices"

	"github.com/catga/catga-go/internal/wire"
)

// A keyed message cannot be rewritten, so the dispatcher remembers that it has failed for good, and passes that on in
// assignments and checkpoints. This file has no clock and does no I/O.

// minFinalBytes is an upper bound for the encoded size of an entry of finalFailures without its texts.
const minFinalBytes = 48

// finalFailures holds the messages that only lack their dead letter, by sequence.
type finalFailures map[uint64]*wire.FinalFailure

// set records the final failure of a message, or removes it if f is nil.
func (all *finalFailures) set(seq uint64, f *wire.FinalFailure) {
	switch {
	case f == nil:
		delete(*all, seq)
	case *all == nil:
		*all = finalFailures{seq: f}
	default:
		(*all)[seq] = f
	}
}

// shorten returns a copy of at most maxBytes as JSON. It shortens the texts equally, and omits the latest messages only
// if that is not enough.
func (all finalFailures) shorten(maxBytes int) (short finalFailures) {
	seqs := slices.Sorted(maps.Keys(all))
	seqs = seqs[:min(len(seqs), max(maxBytes, 0)/minFinalBytes)]
	for _, seq := range seqs {
		short.set(seq, all[seq].Shorten(maxBytes/len(seqs)-minFinalBytes/2))
	}
	return short
}

// setFinal replaces the final failures of a checkpoint. They get at most a quarter of maxBytes, and only space that is free.
func (p *checkpoint) setFinal(all finalFailures, maxBytes int) {
	p.Final = nil
	if len(all) > 0 {
		p.Final = all.shorten(min(maxBytes/4, maxBytes-fixedBytes-len(encodeJSON(p))))
	}
}
