package filestore

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/storage/disk"
	"github.com/catga/catga-go/internal/wire"
)

// This file reads the staged batches of a stream, and completes the one that redo.go finds interrupted.

// redoPlan is the part of a staged batch that its stream lacks. The zero value means that there is none.
type redoPlan struct {
	messages []stagedMessage
	first    stamp
}

// mayLoseValuesInBatch reports whether the stream is one whose interrupted batches this package completes.
//
// Other streams overwrite nothing in a batch, or have features that change a message on its way. Replicas replay their Raft
// logs, and without a sync for each write, a missing value proves nothing.
func (c *Copy) mayLoseValuesInBatch() bool {
	_, layout, _ := wire.ParseStream(c.Name)
	holdsValues := layout.Stream == wire.Jobs || wire.IsStateStream(c.Name)
	return holdsValues && c.burial.limit == 1 && !c.burial.mayLackWrites && !c.IsReplicated()
}

// checkBatches plans the completion of an interrupted batch, or reports why that is impossible. The blocks must be intact.
func (d blockDir) checkBatches(c *Copy, scan blockScan) {
	batches := d.readStagedBatches()
	c.hasStagedBatch = len(batches) > 0

	// The tail is not the end of the stream if compaction has dropped a later record, which may have been the commit.
	endsInBatch := scan.tail.id != "" && scan.tail.lastSeq == scan.lastSeq && !scan.tail.hasCommit && !c.lacksLastSeq

	// Any part of a batch of jobs may be stored, and nats-server deletes the rest if a full disk keeps it from copying that.
	isStaged := slices.ContainsFunc(batches, func(b stagedBatch) bool { return b.id == scan.tail.id })
	if endsInBatch && !isStaged && wire.IsStateStream(c.Name) {
		d.reportBrokenBatch(c, d.dir+"/"+batchesName, "lacks the rest of a batch that a crash has interrupted", scan.lastSeq)
		return
	}
	if len(batches) == 0 {
		return
	}

	index := d.readIndex()
	lastSeq := max(scan.lastSeq, c.lastSeq, index.last.seq)
	newest := slices.MaxFunc(batches, func(a, b stagedBatch) int { return cmp.Compare(a.time, b.time) })
	if index.last.time >= newest.time { // It may date from the middle of the batch, and count the lost values as removed.
		index = streamIndex{}
	}
	h, err := d.readHistory(index)
	if err != nil {
		c.addDamage(d.dir+"/msgs", d.describeReadError(err))
		return
	}

	batch, verdict := chooseBatch(batches, h, scan.tail)
	rest := batch.messages
	if batch.isWhole && batch.id == scan.tail.id {
		rest = rest[scan.tail.copied:]
	}
	lastSeq = max(lastSeq, weighConditions(rest, h).lastLost)
	plan := redoPlan{rest, stamp{lastSeq + 1, max(batch.time, h.last.time)}}

	switch verdict {
	case needsNothing:
	case needsRedo:
		c.redo = plan
	case needsConsent:
		c.redo = plan
		c.addDamage(batch.dir, "holds a batch that overwrites missing values, but may have been refused (AcceptLoss applies it)")
	case needsWarning:
		c.Doubts = append(c.Doubts, Damage{batch.dir, "holds a batch that overwrites missing values, but is older than the stream"})
	case lacksMessages:
		d.reportBrokenBatch(c, batch.dir, "holds a corrupt copy of a batch that a crash has interrupted", lastSeq)
	}
}

// reportBrokenBatch reports a batch that cannot be completed. An unverified version of nats-server may stage it in another way.
func (d blockDir) reportBrokenBatch(c *Copy, dir, problem string, lastSeq uint64) {
	if d.support != natsimpl.Verified {
		c.Doubts = append(c.Doubts, Damage{dir, problem})
		return
	}

	c.addDamage(dir, problem)
	c.hasBrokenBatch = true
	c.lastSeq = lastSeq + 1 // A salvage then ends the stream with a tombstone, so that the next crash does not report this again.
}

// readStagedBatches omits the batches that have no intact message.
func (d blockDir) readStagedBatches() (batches []stagedBatch) {
	written := d.statLastBlock()
	for _, name := range d.listNames(d.dir + "/" + batchesName) {
		staged := blockDir{d.Store, d.dir + "/" + batchesName + "/" + name, d.scope}
		if b := staged.readStagedBatch(); b.id != "" {
			b.precedesWrite = !written.Before(staged.statLastBlock())
			batches = append(batches, b)
		}
	}
	return batches
}

// statLastBlock returns when the last block was modified, or the zero time.
func (d blockDir) statLastBlock() time.Time {
	last := slices.Max(append(d.listBlocks(), 0))
	info, err := os.Stat(d.resolve(d.blockFile(last)))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

func (d blockDir) readStagedBatch() stagedBatch {
	batch := stagedBatch{dir: d.dir, isDiscarded: !d.exists(d.configFile())}
	var lastSeq uint64
	for _, index := range d.listBlocks() {
		b, err := d.loadBlock(index)
		if err != nil { // The batch is then not whole.
			d.recordAccessError(err)
			continue
		}

		for rest := b.records[b.findRecord(b.records):]; len(rest) > 0; rest = rest[b.findRecord(rest):] {
			r, _ := b.parseRecord(rest)
			batch.messages = append(batch.messages, stagedMessage{string(r.subject), bytes.Clone(r.header), bytes.Clone(r.payload)})
			batch.time = r.time
			lastSeq = r.seq
			rest = rest[r.size:]
		}
	}
	if len(batch.messages) == 0 {
		return stagedBatch{}
	}

	count := len(batch.messages)
	commit := batch.messages[count-1]
	bucket, _ := wire.BucketOf(commit.subject)
	batch.id = string(findHeader(commit.header, server.JSBatchId))
	batch.isTransaction = commit.subject == bucket.KeySubject(wire.BarrierKey)
	if lastSeq != uint64(count) {
		return batch
	}

	switch end := string(findHeader(commit.header, server.JSBatchCommit)); {
	case end == "1":
		batch.isWhole = true
	case end == "eob" && count > 1: // The server does not store this message, and marks the one before it instead.
		batch.isWhole = true
		batch.messages = batch.messages[:count-1]
		last := &batch.messages[count-2]
		last.header = append(bytes.TrimSuffix(last.header, []byte("\r\n")), server.JSBatchCommit+": 1\r\n\r\n"...)
	}
	return batch
}

// completeBatch appends the messages that the stream lacks. They form one block, which is written atomically, and the next
// check then finds the batch finished. A message that the stream already has replaces its first copy.
func (d blockDir) completeBatch(c *Copy) error {
	if !c.hasStagedBatch {
		return nil
	}

	// A killed server can have left its part of a batch in the page cache, and the staged copy is about to be deleted.
	if err := d.syncBlocks(); err != nil || len(c.redo.messages) == 0 {
		return err
	}

	size := 0
	err := d.appendBlock(func(h hasher) (records []byte) {
		for n, m := range c.redo.messages {
			records = h.appendMessage(records, stamp{c.redo.first.seq + uint64(n), c.redo.first.time}, m)
		}
		size = len(records)
		return records
	})
	if disk.IsFull(err) {
		return fmt.Errorf("completing an interrupted batch of %s needs %d MiB of free space: %w", c.Title(), size>>20+1, err)
	}
	if err != nil {
		return err
	}

	c.RedoneWrites = len(c.redo.messages)
	c.redo = redoPlan{}
	c.lacksLastSeq = false

	// nats-server would otherwise copy the last messages once more, with a new lifetime, if they have expired.
	defer durable.SyncDir(d.resolve(d.dir))
	return os.RemoveAll(d.resolve(d.dir + "/" + batchesName))
}
