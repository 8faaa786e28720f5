package filestore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// sectorSize is the smallest unit that a power failure can leave unwritten.
	sectorSize = 512
	// minZeroTail is the number of zeros at the end of a file that a checksum does not plausibly explain.
	minZeroTail = 4
)

// blockDir is the directory of a stream or of a Raft log, which have the same format.
type blockDir struct {
	*Store
	dir   string // relative to the store
	scope string // from which the keys are derived: the account of a stream, or the name of a Raft group
}

func (d blockDir) name() string { return path.Base(d.dir) }

func (d blockDir) blockFile(index int) string { return fmt.Sprintf("%s/msgs/%d.blk", d.dir, index) }
func (d blockDir) keyFile(index int) string   { return fmt.Sprintf("%s/msgs/%d.key", d.dir, index) }
func (d blockDir) indexFile() string          { return d.dir + "/msgs/" + indexName }

func (d blockDir) blockHasher(index int) hasher {
	return newHasher(fmt.Sprintf("%s-%d", d.name(), index))
}

// parseBlockName returns the index of a block from the name of its file.
func parseBlockName(name string) (index int, ok bool) {
	number, isBlock := strings.CutSuffix(name, ".blk")
	index, err := strconv.Atoi(number)
	return index, isBlock && err == nil
}

// listBlocks returns the indexes of the blocks in ascending order.
func (d blockDir) listBlocks() (indexes []int) {
	for _, name := range d.listNames(d.dir + "/msgs") {
		if index, ok := parseBlockName(name); ok {
			indexes = append(indexes, index)
		}
	}
	slices.Sort(indexes)
	return indexes
}

// block is the content of a block. It is valid until the store loads the next one.
type block struct {
	hasher
	stored  []byte // as on disk
	records []byte // decrypted and decompressed
	key     dataKey
}

func (b block) isCompressed() bool { return b.stored == nil && len(b.records) > 0 }

// encode returns the content of a file that replaces b, and holds records without compression.
func (b block) encode(records []byte) []byte {
	if b.key.seed == nil {
		return records
	}
	return b.key.applyKeystream(nil, records)
}

func (d blockDir) loadBlock(index int) (b block, err error) {
	b.hasher = d.blockHasher(index)
	f, err := os.Open(d.resolve(d.blockFile(index)))
	if err != nil {
		return b, err
	}
	defer f.Close()
	d.stored.Reset()
	if info, err := f.Stat(); err == nil { // Doubling would take twice the size of the block.
		d.stored.Grow(int(info.Size()) + bytes.MinRead)
	}
	if _, err := d.stored.ReadFrom(f); err != nil || d.stored.Len() == 0 {
		return b, err
	}
	b.stored = d.stored.Bytes()
	b.records = b.stored
	switch b.key, err = d.openBlockKey(index); {
	case err == nil:
		d.decrypted = b.key.applyKeystream(d.decrypted, b.stored)
		b.records = d.decrypted
	case !errors.Is(err, fs.ErrNotExist):
		return b, err
	}
	var compression server.CompressionInfo
	n, err := compression.UnmarshalMetadata(b.records)
	if _, isRecord := b.parseRecord(b.records); isRecord || n == 0 {
		return b, err
	}
	b.stored = nil // A compressed block is replaced atomically, so it is never torn.
	b.records, err = compression.Algorithm.Decompress(b.records[n:])
	return b, err
}

// isTornAt reports whether an interrupted write explains the bad record at an offset: the file ends within it, or a part of
// it never reached the disk and reads as zeros.
func (b block) isTornAt(at int) bool {
	rest := b.records[at:]
	if b.stored == nil {
		return false
	}
	if len(rest) < prefixSize {
		return true
	}
	size := declaredSize(rest)
	if b.hasUnwrittenPart(at, at+min(max(size, prefixSize), len(rest))) {
		return true
	}
	if size <= len(rest) || size > maxRecordSize {
		return false
	}
	_, hasWrongSize := b.verifyRecord(rest[:b.findRecord(rest)])
	return !hasWrongSize
}

// hasUnwrittenPart reports whether a sector that overlaps a range has only zeros from the start of the range on.
func (b block) hasUnwrittenPart(from, to int) bool {
	for from < to {
		end := min(from-from%sectorSize+sectorSize, len(b.stored))
		isMeaningful := end-from >= minZeroTail || end < len(b.stored)
		if isMeaningful && len(bytes.TrimLeft(b.stored[from:end], "\x00")) == 0 {
			return true
		}
		from = end
	}
	return false
}

// isBeingPurged reports whether a crash has interrupted a purge, which nats-server completes.
func (d blockDir) isBeingPurged() bool { return d.exists(d.dir + "/__new_msgs__") }

// blockScan is what the blocks of a directory hold.
type blockScan struct {
	damage      []Damage
	lastMessage uint64
	lastSeq     uint64       // of a message or a tombstone
	gaps        []Range      // before and between the blocks
	starts      []blockStart // of the blocks that have messages
	tail        batchTail

	end              Position // after the last intact record of the latest block
	endsWithMessages bool     // That block holds more than tombstones.
}

type blockStart struct {
	index        int
	seq          uint64
	isCompressed bool
}

// findCompressed returns the last block that begins at or before seq if that is compressed, and otherwise 0.
func (s blockScan) findCompressed(seq uint64) int {
	for _, start := range slices.Backward(s.starts) {
		if start.seq > seq {
			continue
		}
		if start.isCompressed {
			return start.index
		}
		break
	}
	return 0
}

// scanBlocks verifies every record. No write up to the mark can be torn.
func (d blockDir) scanBlocks(synced Mark) (scan blockScan) {
	if d.isBeingPurged() {
		return scan
	}
	indexes := d.listBlocks()
	for n, index := range indexes {
		if d.isCanceled() {
			break
		}
		problem, isTorn := d.scanBlock(index, &scan)
		mayBeNewBlock := synced.IsLazy && !scan.endsWithMessages
		mayBeUnsynced := scan.lastSeq >= synced.LastSeq || !synced.covers(scan.end) || mayBeNewBlock
		wasSealed := d.ledger.isSeal() && n < len(indexes)-1 // The seal has a checksum of the last block.
		isNormal := isTorn && !wasSealed && mayBeUnsynced
		if problem != "" && !isNormal {
			scan.damage = append(scan.damage, Damage{d.blockFile(index), problem})
		}
	}
	return scan
}

// scanBlock adds the records of a block to scan, up to the first bad one.
func (d blockDir) scanBlock(index int, scan *blockScan) (problem string, isTorn bool) {
	scan.end, scan.endsWithMessages = Position{Block: index}, false
	b, err := d.loadBlock(index)
	if err != nil {
		return d.describeReadError(err), errors.Is(err, errEmptyKey)
	}
	for at := 0; at < len(b.records); {
		r, ok := b.parseRecord(b.records[at:])
		if !ok {
			return fmt.Sprintf("has a corrupt or incomplete record at byte %d", at), b.isTornAt(at)
		}
		at += r.size
		scan.end.Offset = int64(at)
		scan.lastSeq = max(scan.lastSeq, r.seq)
		if r.isTombstone || r.seq == 0 {
			continue
		}
		if !scan.endsWithMessages {
			scan.addGapBefore(r.seq)
			scan.starts = append(scan.starts, blockStart{index, r.seq, b.isCompressed()})
		}
		scan.tail.add(r)
		scan.endsWithMessages = true
		scan.lastMessage = max(scan.lastMessage, r.seq)
	}
	return "", false
}

func (s *blockScan) addGapBefore(seq uint64) {
	if seq > s.lastMessage+1 {
		s.gaps = append(s.gaps, Range{s.lastMessage + 1, seq - 1})
	}
}
