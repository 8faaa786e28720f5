package state

import "github.com/nats-io/nats.go/jetstream"

// This file has no clock and does no I/O.

// These approximate figures express the costs of a scan in reads of one small message.
const (
	visitsPerRead = 150  // The server visits this many subjects in the time of one read.
	bytesPerRead  = 2048 // Transferring this many bytes takes as long as one read.

	// messagesPerBlock is how many small messages fit into the largest block of a file store.
	messagesPerBlock = 32000
)

// isFilterTooSlow reports whether reading a number of matches through a filter can cost more than twice as much as
// reading the whole stream. spacing is the average distance between their sequences.
//
// A block of a file store is sparse once three quarters of its messages were overwritten. To find each message in such a
// block, nats-server visits all of the block's subjects that match the filter. The estimate assumes the worst case, in
// which the overwritten messages share the blocks of the matches, as they do if one other key changes very often.
func isFilterTooSlow(matches, spacing int, info *jetstream.StreamInfo) bool {
	if info.Config.Storage != jetstream.FileStorage {
		return false
	}

	inSparseBlocks := min(matches, info.State.NumDeleted/3)
	perBlock := min(inSparseBlocks, messagesPerBlock/max(spacing, 4))
	visits := uint64(inSparseBlocks) * uint64(perBlock)

	filtered := uint64(matches) + visits/visitsPerRead
	unfiltered := info.State.Msgs + info.State.Bytes/bytesPerRead
	return filtered > 2*unfiltered
}
