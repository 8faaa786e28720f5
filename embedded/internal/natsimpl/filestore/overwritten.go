package filestore

import (
	"errors"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/internal/storage/disk"
)

// nats-server writes no tombstone for a message that the limit per subject removes. Only its index records that, and after a
// crash it rebuilds the stream from the blocks instead. It then keeps the latest messages of each subject that have no
// tombstone, so an overwritten value returns if its successor has been deleted or has expired. This file writes the missing
// tombstones first, and history.go decides which those are.

// tombstonesPerBlock keeps a block of tombstones at 3 MB, which is smaller than a usual block of messages.
const tombstonesPerBlock = 100_000

// newBurialRules returns the rules that follow from a configuration. Their limit is 0 if no subject loses its oldest message.
func newBurialRules(config server.FileStreamInfo) burialRules {
	rules := burialRules{isReplicated: config.Replicas > 1}
	if !config.DiscardNewPer {
		rules.limit = int(max(config.MaxMsgsPer, 0))
	}
	if config.Discard == server.DiscardOld {
		rules.maxMessages = config.MaxMsgs
		rules.maxBytes = config.MaxBytes
	}
	return rules
}

// chooseBurial returns the rules for the missing tombstones of a stream, or the zero value if it needs none.
func (d blockDir) chooseBurial(config server.FileStreamInfo, syncsAlways bool, mark Mark) burialRules {
	rules := newBurialRules(config)
	replaysLog := rules.isReplicated && syncsAlways // The snapshot lists the removed messages, and the log repeats later removals.
	if rules.limit == 0 || replaysLog {
		return burialRules{}
	}

	// nats-server discards the index when it encrypts a stream with a new key, so it then rebuilds the stream after a clean stop too.
	if d.ledger.isSeal() && d.exists(d.indexFile()) && !d.awaitsEncryption() {
		return burialRules{}
	}

	wasLazy := !syncsAlways || mark.IsLazy || config.PersistMode == server.AsyncPersistMode
	hasAllWrites := d.ledger.isSeal() || !wasLazy
	rules.mayLackWrites = !hasAllWrites
	return rules
}

// buryOverwritten adds blocks with the missing tombstones. Each is written atomically and changes no conclusion about the
// other messages, so the next start completes an interrupted call.
func (d blockDir) buryOverwritten(index streamIndex, rules burialRules) error {
	h, err := d.readHistory(index)
	if err != nil {
		return err
	}

	plan := h.planBurial(rules)
	err = d.writeTombstones(plan)
	if disk.IsFull(err) {
		rules.savesSpace = true
		plan = h.planBurial(rules)
		err = d.writeTombstones(plan)
	}
	if err != nil {
		return err
	}

	if plan.dropsIndex {
		if err := durable.Remove(d.resolve(d.indexFile())); err != nil {
			return err
		}
	}

	// This comes last. Beside the index, this tombstone would make the next start take the lost messages for deleted ones.
	if plan.lostEnd > 0 {
		return d.advanceTo(plan.lostEnd)
	}
	return nil
}

// writeTombstones adds the blocks of a plan. If one of them fails, it frees the space of the others.
func (d blockDir) writeTombstones(plan burialPlan) error {
	if len(plan.tombstones) == 0 {
		return nil
	}
	if err := d.syncBlocks(); err != nil {
		return err
	}

	lastBlock := slices.Max(append(d.listBlocks(), 0))
	for part := range slices.Chunk(plan.tombstones, tombstonesPerBlock) {
		if err := d.appendTombstones(part, plan.time); err != nil {
			return errors.Join(err, d.removeBlocksAfter(lastBlock))
		}
	}
	return nil
}

func (d blockDir) removeBlocksAfter(last int) error {
	for _, index := range slices.Backward(d.listBlocks()) {
		if index <= last {
			break
		}
		if err := durable.Remove(d.resolve(d.blockFile(index))); err != nil {
			return err
		}
		if err := durable.Remove(d.resolve(d.keyFile(index))); err != nil {
			return err
		}
	}
	return nil
}

// syncBlocks keeps a power failure from losing a message that a killed server has left in the page cache, after its
// predecessor has received a tombstone.
func (d blockDir) syncBlocks() error {
	var files []string
	for _, index := range d.listBlocks() {
		files = append(files, d.blockFile(index), d.keyFile(index))
	}
	return d.syncFiles(files)
}

// readHistory reads each block up to its first bad record, like nats-server.
func (d blockDir) readHistory(index streamIndex) (*history, error) {
	h := newHistory(index)
	for _, number := range d.listBlocks() {
		b, err := d.loadBlock(number)
		if errors.Is(err, errEmptyKey) { // A power failure has torn the block, and nats-server drops it.
			continue
		}
		if err != nil {
			return nil, err
		}

		rest := b.records
		for r, ok := b.parseRecord(rest); ok; r, ok = b.parseRecord(rest) {
			h.add(r)
			rest = rest[r.size:]
		}
	}
	return h, nil
}

// advanceTo adds a block that makes the stream continue after seq.
func (d blockDir) advanceTo(seq uint64) error {
	return d.appendTombstones([]uint64{seq}, time.Now().UnixNano())
}

// appendTombstones adds a block of tombstones to the stream.
func (d blockDir) appendTombstones(seqs []uint64, unixNano int64) error {
	return d.appendBlock(func(h hasher) (records []byte) {
		for _, seq := range seqs {
			records = append(records, h.encodeTombstone(seq, unixNano)...)
		}
		return records
	})
}

// appendBlock adds a block to the stream atomically.
func (d blockDir) appendBlock(encodeRecords func(hasher) []byte) error {
	next := slices.Max(append(d.listBlocks(), 0)) + 1
	for d.exists(d.keyFile(next)) { // It belongs to a lost block.
		next++
	}
	if err := os.MkdirAll(d.resolve(d.dir+"/msgs"), 0o700); err != nil {
		return err
	}

	key, err := d.createBlockKey(next)
	if err != nil {
		return err
	}

	b := block{hasher: d.blockHasher(next), key: key}
	if err := durable.WriteFile(d.resolve(d.blockFile(next)), b.encode(encodeRecords(b.hasher))); err != nil {
		return errors.Join(err, durable.Remove(d.resolve(d.keyFile(next))))
	}
	return nil
}
