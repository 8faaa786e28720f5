// Package census tells the record of an unfinished job from one that a crash of NATS has revived. It has no clock and does
// no I/O.
//
// nats-server does not store that a message was overwritten. Once the last record of a job has expired, a crash can
// therefore bring an earlier one back under its old sequence, and it then looks like a job that has lost its message. The
// census is the missing evidence: one entry of the bucket that lists the revisions which still existed.
//
// A revision that is gone never returns legitimately, so a census stays true however old it is, and listing too much is
// always safe. It is stored in the bucket that it describes, so a restore or a power failure takes both back together.
//
// The census only hides records. A message or a timer overrules it, and the reconciler shelves a record reversibly instead
// of deleting it, so a wrong census costs no job. Rollups would add a sync to every write, and keeping final records for
// 30 days would multiply the keys by thirty.
//
// The entry consists of the byte 1 and unsigned varints: the last sequence that it covers, and then the listed ranges in
// ascending order. A range is twice its distance from the end of the previous one. If it has several revisions, that
// number is increased by 1, and followed by the distance from its first revision to its last. Ignore a census that covers
// its own revision.
package census

import (
	"encoding/binary"
	"math"
)

const version = 1

// Census says that every counted record whose revision is at most Through is in Listed. The zero value excludes nothing.
type Census struct {
	Through uint64
	Listed  Set
}

// Excludes reports whether a counted record with this revision had already been replaced or removed.
func (c *Census) Excludes(revision uint64) bool {
	return revision != 0 && revision <= c.Through && !c.Listed.Contains(revision)
}

// Encode returns the stored form. A backlog of consecutive revisions takes a few bytes, and a scattered revision usually one.
func (c *Census) Encode() []byte {
	data := binary.AppendUvarint([]byte{version}, c.Through)
	previous := uint64(0)
	for _, r := range c.Listed {
		distance := r.Low - previous
		if r.Low == r.High {
			data = binary.AppendUvarint(data, distance<<1)
		} else {
			data = binary.AppendUvarint(data, distance<<1|1)
			data = binary.AppendUvarint(data, r.High-r.Low)
		}
		previous = r.High
	}
	return data
}

// Decode parses the entry that is stored at a revision. If that is malformed, or claims to know of sequences that follow
// it, the result excludes nothing.
func Decode(data []byte, revision uint64) Census {
	if len(data) == 0 || data[0] != version {
		return Census{}
	}

	d := decoder{rest: data[1:]}
	c := Census{Through: d.readNumber()}
	previous := uint64(0)
	for len(d.rest) > 0 && !d.failed {
		head := d.readNumber()
		r := Range{Low: previous + head>>1}
		r.High = r.Low
		if head&1 != 0 {
			r.High += d.readNumber()
		}
		if r.Low <= previous || r.High > c.Through {
			return Census{}
		}
		c.Listed = append(c.Listed, r)
		previous = r.High
	}

	if d.failed || c.Through >= revision {
		return Census{}
	}
	return c
}

type decoder struct {
	rest   []byte
	failed bool
}

// readNumber accepts only numbers of which three can be added without an overflow.
func (d *decoder) readNumber() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > math.MaxUint64/4 {
		d.failed = true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}
