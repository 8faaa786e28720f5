package state

import "github.com/nats-io/nats.go/jetstream"

// This file has no clock and does no I/O.

// These approximate figures express the costs of a scan in reads of one small message.
const (
	visitsPerRead = 1000 // The server visits this many subjects in the time of one read.
	bytesPerRead  = 2048 // Transferring this many bytes takes as long as one read.

	// maxKeysPerSparseBlock is a quarter of the small messages that fit into the largest block of a file store.
	maxKeysPerSparseBlock = 8000
)

// isFilterTooSlow reports whether reading a number of matches through a filter can cost more than twice as much as
// reading the whole stream.
//
// A block of a file store is sparse once three quarters of its messages were overwritten. To find each message in such a
// block, nats-server visits all of the block's subjects that match the filter. The estimate assumes the worst case, in
// which the matches share their blocks. The factor of two favors the filter, because they are often spread out.
func isFilterTooSlow(matches int, info *jetstream.StreamInfo) bool {
	if info.Config.Storage != jetstream.FileStorage {
		return false
	}

	inSparseBlocks := uint64(min(matches, info.State.NumDeleted/3))
	visits := inSparseBlocks * min(inSparseBlocks, maxKeysPerSparseBlock)

	filtered := uint64(matches) + visits/visitsPerRead
	unfiltered := info.State.Msgs + info.State.Bytes/bytesPerRead
	return filtered > 2*unfiltered
}
