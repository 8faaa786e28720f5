package presence

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"

	"github.com/catga/catga-go/internal/inspect/directories"
)

// This file has no clock and does no I/O.

var errMalformed = errors.New("malformed message")

// change adds the entry with an ID or, if it has no key, removes it. The ID is the sequence number of the addition.
type change struct {
	ID    uint64          `json:"id"`
	Key   string          `json:"key,omitempty"`
	Stamp int64           `json:"stamp,omitempty"`
	Value json.RawMessage `json:"value,omitempty"`
}

func (c change) isRemoval() bool { return c.Key == "" }

// maxSize is an upper bound of the encoded size. JSON needs up to six bytes for one byte of the key.
func (c change) maxSize() int { return 80 + 6*len(c.Key) + len(c.Value) }

// batch holds the changes with the sequence numbers that follow After. Without changes, it is a beacon.
type batch struct {
	Node        string   `json:"node"`
	Incarnation uint64   `json:"incarnation"`
	After       uint64   `json:"after"`
	Oldest      uint64   `json:"oldest,omitempty"` // See journal.findOldest.
	Changes     []change `json:"changes,omitempty"`
}

// pageRequest asks for the entries with IDs in (After, Until]. The zero value asks only for the latest sequence number.
type pageRequest struct {
	After uint64 `json:"after,omitempty"`
	Until uint64 `json:"until,omitempty"`
	From  uint64 `json:"from,omitempty"`  // It asks for the changes that begin with this number instead.
	Limit int    `json:"limit,omitempty"` // the preferred size of the reply in bytes

	Query *directories.Query `json:"query,omitempty"` // If it is set, the reply is its result instead of a page.
}

// newest is the Until of the first page of a snapshot. The later pages use the Seq of the first.
const newest = math.MaxInt64

// page is a part of a snapshot, with Entries, or of the backlog, with Changes. Seq is the owner's latest sequence number.
type page struct {
	Incarnation uint64   `json:"incarnation"`
	Seq         uint64   `json:"seq"`
	Oldest      uint64   `json:"oldest,omitempty"`
	More        bool     `json:"more,omitempty"`
	Entries     []change `json:"entries,omitempty"`
	Changes     []change `json:"changes,omitempty"`
}

// encodeMessage leaves the values as they are, because escaping HTML could make them exceed maxSize.
func encodeMessage(body any) []byte {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(body) // The values are valid JSON, and nothing else can fail.
	return buffer.Bytes()
}

func decodeBatch(data []byte) (b batch, err error) {
	if json.Unmarshal(data, &b) != nil || b.After >= newest || !areConsecutive(b.Changes, b.After+1) {
		return batch{}, errMalformed
	}
	return b, nil
}

// areConsecutive reports whether the changes can have the sequence numbers that begin with from.
func areConsecutive(changes []change, from uint64) bool {
	for i, c := range changes {
		seq := from + uint64(i)
		isAddition := !c.isRemoval() && c.ID == seq
		isRemoval := c.isRemoval() && 0 < c.ID && c.ID < seq
		if !isAddition && !isRemoval {
			return false
		}
	}
	return true
}

// decodePage accepts only ascending IDs in the requested range, so that every snapshot comes to an end.
func decodePage(data []byte, q pageRequest) (p page, err error) {
	if json.Unmarshal(data, &p) != nil || !areConsecutive(p.Changes, q.From) {
		return page{}, errMalformed
	}
	if q.From == 0 && p.More && len(p.Entries) == 0 {
		return page{}, errMalformed
	}

	previous := q.After
	for _, c := range p.Entries {
		if c.isRemoval() || c.ID <= previous || c.ID > min(q.Until, p.Seq) {
			return page{}, errMalformed
		}
		previous = c.ID
	}
	return p, nil
}
