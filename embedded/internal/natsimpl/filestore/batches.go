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

// MeasureStagedTransactions returns the size of the staged transactions of all state stores. It omits the batches in which
// a node of an earlier release groups independent updates, because any part of them may be stored.
func (s *Store) MeasureStagedTransactions() (bytes int64) {
	defer s.dropBuffers()
	for _, dir := range Glob(s.root, streamsDir+"/*/"+batchesName+"/*") {
		stream := filepath.Base(filepath.Dir(filepath.Dir(dir)))
		batch := s.streamDir(stream + "/" + batchesName + "/" + filepath.Base(dir))
		if !wire.IsStateStream(stream) || !batch.mayHoldTransaction() {
			continue
		}

		for _, block := range Glob(dir, "msgs/*.blk") {
			if info, err := os.Stat(block); err == nil {
				bytes += info.Size()
			}
		}
	}
	return bytes
}

// mayHoldTransaction reports whether a staged batch is unreadable, or has a message to the barrier. The message that commits a
// transaction is one, and the server copies nothing into the stream before it has staged that.
func (d blockDir) mayHoldTransaction() bool {
	h, err := d.readHistory(streamIndex{})
	if err != nil || !d.knowsFormat() {
		return true
	}

	for subject := range h.subjects {
		if bucket, _ := wire.BucketOf(subject); subject == bucket.KeySubject(wire.BarrierKey) {
			return true
		}
	}
	return false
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
