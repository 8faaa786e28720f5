package flow

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// State is the part of a checkpoint that only lanes have.
type State struct {
	// Heads holds the first waiting message of each lane in which it is at most the checkpoint's Read. The values are
	// the differences between ascending sequences.
	Heads Table `json:"heads,omitempty"`
	// At is when the checkpoint was built, in Unix milliseconds by the server's clock.
	At int64 `json:"at"`
	// Bucket is in how many milliseconds after At the token bucket of the kind is full, and Buckets holds the same for
	// the lanes. Truncated reports that Buckets omits some that are not full.
	Bucket    int64 `json:"bucket,omitempty"`
	Buckets   Table `json:"buckets,omitempty"`
	Truncated bool  `json:"truncated,omitempty"`
	// Seen is the last message that the dispatcher had read. Waiting is how many up to there had never started, and
	// Oldest is when the first of those was stored.
	Seen    uint64    `json:"seen,omitempty"`
	Waiting int       `json:"waiting,omitempty"`
	Oldest  time.Time `json:"oldest,omitzero"`
	// PausedMessages is how many unfinished messages wait in paused lanes, and Paused holds that number for as many of those
	// lanes as fit. PausedUntil is the last time at which there was such a message, by the server's clock.
	PausedMessages int       `json:"paused_messages,omitempty"`
	Paused         Table     `json:"paused,omitempty"`
	PausedUntil    time.Time `json:"paused_until,omitzero"`
}

// Table is a compact list of numbers by lane. Each row is a big-endian [Hash] followed by an unsigned varint.
type Table []byte

// Append adds a row.
func (t Table) Append(lane Hash, value uint64) Table {
	return binary.AppendUvarint(binary.BigEndian.AppendUint64(t, uint64(lane)), value)
}

// All yields the rows up to the first malformed one.
func (t Table) All(yield func(Hash, uint64) bool) {
	for len(t) > 8 {
		value, size := binary.Uvarint(t[8:])
		if size <= 0 || !yield(Hash(binary.BigEndian.Uint64(t)), value) {
			return
		}
		t = t[8+size:]
	}
}

// Progress tells the finished messages of a kind's lanes from the unfinished ones, according to a checkpoint.
type Progress struct {
	State
	read   uint64
	open   map[uint64]bool
	heads  map[Hash]uint64
	paused map[Hash]bool
}

// NewProgress decodes the fields of a checkpoint. open holds the differences between ascending sequences.
func NewProgress(read uint64, open []uint64, s State) Progress {
	p := Progress{State: s, read: read, open: map[uint64]bool{}, heads: map[Hash]uint64{}, paused: map[Hash]bool{}}
	for lane := range s.Paused.All {
		p.paused[lane] = true
	}
	seq := uint64(0)
	for _, delta := range open {
		seq += delta
		p.open[seq] = true
	}
	seq = 0
	for lane, delta := range s.Heads.All {
		// If hashes collide, the earlier head applies to both lanes, which repeats messages but skips none.
		if seq += delta; p.heads[lane] == 0 {
			p.heads[lane] = seq
		}
	}
	return p
}

// ReadProgress reads the checkpoint of a kind. Without one, every message is unfinished.
func ReadProgress(ctx context.Context, nc *nats.Conn, c wire.Cluster, kind string) (Progress, error) {
	m, _, err := read.Get(ctx, nc, c.Stream(wire.Lanes), read.Query{LastBySubj: c.Subject(wire.LaneState, kind)})
	if err != nil {
		return Progress{}, fmt.Errorf("read the checkpoint of the lanes of %s: %w", kind, err)
	}
	var stored struct {
		Read  uint64   `json:"read"`
		Open  []uint64 `json:"open"`
		Lanes State    `json:"lanes"`
	}
	_ = json.Unmarshal(m.Data, &stored) // A missing checkpoint decodes as the zero value.
	return NewProgress(stored.Read, stored.Open, stored.Lanes), nil
}

// IsWaiting reports whether a message of a lane is not known to have started.
func (p *Progress) IsWaiting(seq uint64, lane Hash) bool {
	head := p.heads[lane]
	return seq > p.read || head > 0 && seq >= head && !p.open[seq]
}

// IsPaused reports whether a lane is known to be paused.
func (p *Progress) IsPaused(lane Hash) bool { return p.paused[lane] }

// IsUnfinished reports whether a message of a lane is waiting or has started without finishing.
func (p *Progress) IsUnfinished(seq uint64, lane Hash) bool {
	return p.open[seq] || p.IsWaiting(seq, lane)
}

// Floor returns a sequence before which every message is finished.
func (p *Progress) Floor() uint64 {
	floor := p.read + 1
	for seq := range p.open {
		floor = min(floor, seq)
	}
	for _, seq := range p.heads {
		floor = min(floor, seq)
	}
	return floor
}

// CountUnfinished returns how many messages in the lanes of a kind are unfinished according to NATS, and roughly when
// the oldest one was stored. It needs no dispatcher, and lags a running one by a checkpoint.
func CountUnfinished(ctx context.Context, nc *nats.Conn, c wire.Cluster, kind string) (n int, oldest time.Time, err error) {
	p, err := ReadProgress(ctx, nc, c, kind)
	if err != nil {
		return 0, oldest, err
	}
	if n, oldest = p.Waiting+len(p.open), p.Oldest; n > 0 && oldest.IsZero() {
		oldest = time.UnixMilli(p.At)
	}
	query := read.Query{Seq: p.Seen + 1, NextBySubj: c.Subject(wire.LaneQueue, kind)}
	unseen, first, err := read.Count(ctx, nc, c.Stream(wire.Lanes), query)
	if n == 0 && unseen > 0 {
		oldest = first.Time
	}
	return n + unseen, oldest, err
}
