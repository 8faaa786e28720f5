package filestore

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/internal/wire"
)

// Without replicas, nats-server stages an atomic batch in a store of its own, and then copies it into the stream. If a crash
// interrupts that, the next start makes one attempt to copy the rest, and deletes the staged batch even if the attempt fails.

// batchesName is the directory of a stream that holds its staged batches.
const batchesName = "batches"

// MeasureStagedTransactions returns the size of the staged batches of all state stores.
func (s *Store) MeasureStagedTransactions() (bytes int64) {
	for _, stream := range Glob(s.root, streamsDir+"/*") {
		if !wire.IsStateStream(filepath.Base(stream)) {
			continue
		}
		for _, block := range Glob(stream, batchesName+"/*/msgs/*.blk") {
			if info, err := os.Stat(block); err == nil {
				bytes += info.Size()
			}
		}
	}
	return bytes
}

// RemoveBatchConfigKeys lets nats-server open the staged batches after a change of the encryption key. It tries the old key
// for their messages, but not for their configurations. It never reads those, and writes them again if their key is missing.
func (s *Store) RemoveBatchConfigKeys() error {
	var errs []error
	for _, key := range Glob(s.root, streamsDir+"/*/"+batchesName+"/*/"+server.JetStreamMetaFileKey) {
		errs = append(errs, durable.Remove(key))
	}
	return errors.Join(errs...)
}
