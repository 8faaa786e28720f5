package filestore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"

	"github.com/nats-io/nats-server/v2/server/avl"
)

// The index begins with these two bytes. Another version has another layout.
const indexMagic, indexVersion = 11, 4

// streamIndex says which messages existed when nats-server last wrote its index, which it does about every two minutes and
// when it stops. The zero value knows of no message.
type streamIndex struct {
	last     stamp
	subjects map[string]bool // those that had a message
	blocks   []indexedBlock  // in ascending order
}

// indexedBlock lists the messages of one block.
type indexedBlock struct {
	Range
	deleted *avl.SequenceSet
}

// excludes reports whether a message had been removed when the index was written.
func (x streamIndex) excludes(seq uint64) bool {
	if seq > x.last.seq {
		return false
	}

	n, _ := slices.BinarySearchFunc(x.blocks, seq, func(b indexedBlock, seq uint64) int { return cmp.Compare(b.Last, seq) })
	return n == len(x.blocks) || seq < x.blocks[n].First || x.blocks[n].deleted.Exists(seq)
}

// readIndex returns the zero value if the index is missing, damaged or of an unknown version.
func (d blockDir) readIndex() streamIndex {
	stored, _ := d.readFile(d.indexFile()) // After an error, it fails the checksum.
	end := len(stored) - checksumSize
	if end < 0 || newHasher(d.name()).sumParts(stored[:end]) != binary.LittleEndian.Uint64(stored[end:]) {
		return streamIndex{}
	}

	data := stored[:end]
	key, err := d.openMainKey()
	if err == nil {
		data, err = decrypt(key.seed, data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return streamIndex{}
	}
	return parseIndex(data)
}

// parseIndex returns the zero value unless the blocks of the index account for exactly the messages that it counts.
func parseIndex(data []byte) streamIndex {
	if len(data) < 2 || data[0] != indexMagic || data[1] != indexVersion {
		return streamIndex{}
	}

	in := indexReader{rest: data[2:]}
	x := streamIndex{subjects: map[string]bool{}}
	counted := in.readNumber()
	in.skipNumbers(3) // The size, and the stamp of the first message, are of no use here.
	x.last.seq = in.readNumber()
	x.last.time = in.readSigned()

	for n := in.readNumber(); n > 0 && !in.hasFailed; n-- {
		x.subjects[in.readText()] = true
		in.skipNumbers(3) // These say how many messages the subject has, and in which blocks.
	}

	var listed uint64
	for n := in.readNumber(); n > 0 && !in.hasFailed; n-- {
		if b := in.readBlock(); b.First <= b.Last && b.Last > 0 {
			x.blocks = append(x.blocks, b)
			listed += b.Last - b.First + 1 - uint64(b.deleted.Size())
		}
	}

	isAscending := slices.IsSortedFunc(x.blocks, func(a, b indexedBlock) int { return cmp.Compare(a.Last, b.Last) })
	if in.hasFailed || listed != counted || !isAscending {
		return streamIndex{}
	}
	return x
}

// indexReader decodes the fields of an index, most of which are varints. Its results mean nothing once it has failed.
type indexReader struct {
	rest      []byte
	hasFailed bool
}

// advance consumes the n bytes that a decoder has reported, which reports an error with an n that is not positive.
func (in *indexReader) advance(n int) {
	if n <= 0 || n > len(in.rest) {
		in.hasFailed = true
		return
	}
	in.rest = in.rest[n:]
}

func (in *indexReader) readNumber() uint64 {
	value, n := binary.Uvarint(in.rest)
	in.advance(n)
	return value
}

func (in *indexReader) readSigned() int64 {
	value, n := binary.Varint(in.rest)
	in.advance(n)
	return value
}

func (in *indexReader) skipNumbers(count int) {
	for range count {
		in.readNumber()
	}
}

func (in *indexReader) readText() string {
	size := in.readNumber()
	if size > uint64(len(in.rest)) {
		in.hasFailed = true
		return ""
	}

	text := string(in.rest[:size])
	in.rest = in.rest[size:]
	return text
}

// readBlock decodes a block: its number and size, the stamps of its first and last message, the counts of its deleted,
// expiring and scheduled messages, and the set of the deleted ones.
func (in *indexReader) readBlock() indexedBlock {
	b := indexedBlock{deleted: &avl.SequenceSet{}}
	in.skipNumbers(2)
	b.First = in.readNumber()
	in.skipNumbers(1)
	b.Last = in.readNumber()
	in.skipNumbers(1)
	deleted := in.readNumber()
	in.skipNumbers(2)
	if deleted == 0 || in.hasFailed {
		return b
	}

	set, n, err := avl.Decode(in.rest)
	if err != nil {
		in.hasFailed = true
		return b
	}
	b.deleted = set
	in.advance(n)
	return b
}
