package snapshot

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/s2"
)

// Since nats-server 2.15, a snapshot is an S2-compressed series of entries: the state of the stream, its consumers, its
// messages in order, and an empty entry.

const (
	magic = "NATSARC1"
	// maxFieldBytes exceeds the largest message that a server accepts.
	maxFieldBytes = 512 << 20

	// StateEntry is the name of the entry with the state of the stream.
	StateEntry = "state.json"
	// ConsumerPrefix precedes the name of a consumer in the name of its entry.
	ConsumerPrefix = "consumers/"
)

// ErrFormat means that a snapshot has another format, such as the raw files that nats-server 2.14 sends.
var ErrFormat = errors.New("the snapshot is not in the format of nats-server 2.15")

// Entry is a message, or a JSON document if its sequence is 0.
type Entry struct {
	Name         string // the subject of a message
	Time         int64  // in Unix nanoseconds
	Seq          uint64
	Header, Data []byte
}

// Size returns the bytes of the entry before compression.
func (e Entry) Size() uint64 { return uint64(len(e.Name) + len(e.Header) + len(e.Data)) }

// Scan calls visit for each entry of a snapshot, and fails if it is damaged or incomplete. The slices of an entry are
// valid only during the call.
func Scan(r io.Reader, visit func(Entry) error) error {
	in := bufio.NewReader(s2.NewReader(r))
	buf := make([]byte, len(magic))
	_, err := io.ReadFull(in, buf)
	if err == nil && string(buf) != magic {
		return ErrFormat
	}
	for err == nil {
		var e Entry
		if e, err = readEntry(in, &buf); err != nil {
			break
		}
		if e.Name == "" && e.Seq == 0 {
			return nil
		}
		if err := visit(e); err != nil {
			return err
		}
	}
	return fmt.Errorf("read the snapshot: %w", err)
}

func readEntry(in *bufio.Reader, buf *[]byte) (e Entry, err error) {
	readNumber := func() (n uint64) {
		if err == nil {
			n, err = binary.ReadUvarint(in)
		}
		return n
	}
	name := readNumber()
	if err == nil {
		e.Time, err = binary.ReadVarint(in)
	}
	e.Seq = readNumber()
	header := readNumber()
	data := readNumber()
	if err != nil {
		return e, err
	}
	if max(name, header, data) > maxFieldBytes {
		return e, errors.New("an entry has an impossible size")
	}
	size := int(name + header + data)
	*buf = slices.Grow((*buf)[:0], size)[:size]
	_, err = io.ReadFull(in, *buf)
	e.Name = string((*buf)[:name])
	e.Header = (*buf)[name : name+header]
	e.Data = (*buf)[name+header:]
	return e, err
}

// Writer writes a snapshot.
type Writer struct {
	out     *s2.Writer
	pending []byte
}

// NewWriter returns a Writer for w. It starts no goroutines, so it can be abandoned.
func NewWriter(w io.Writer) *Writer {
	return &Writer{out: s2.NewWriter(w, s2.WriterConcurrency(1), s2.WriterBlockSize(256<<10)), pending: []byte(magic)}
}

// Add appends an entry.
func (w *Writer) Add(e Entry) error {
	b := binary.AppendUvarint(w.pending, uint64(len(e.Name)))
	b = binary.AppendVarint(b, e.Time)
	b = binary.AppendUvarint(b, e.Seq)
	b = binary.AppendUvarint(b, uint64(len(e.Header)))
	b = binary.AppendUvarint(b, uint64(len(e.Data)))
	b = append(b, e.Name...)
	b = append(b, e.Header...)
	b = append(b, e.Data...)
	w.pending = b[:0]
	_, err := w.out.Write(b)
	return err
}

// Flush ends the current block, so that a reader can decode the entries that were added.
func (w *Writer) Flush() error { return w.out.Flush() }

// Close completes the snapshot. It does not close the underlying writer.
func (w *Writer) Close() error { return errors.Join(w.Add(Entry{}), w.out.Close()) }
