package wire

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// HeaderReplay is set on a dead letter, and stays when that is replayed. It holds a [Replay] as numbers that are
// separated by spaces: the time in Unix milliseconds, and then the sequences.
const HeaderReplay = "Catga-Replay"

// maxReplaySeqs bounds [HeaderReplay] for a message that is replayed again and again.
const maxReplaySeqs = 8

// Replay is how handlers saw a message before it became a dead letter. A replay changes both its time and its sequence.
type Replay struct {
	Sent time.Time // before the first replay; zero if it is unknown
	Seqs []uint64  // the first sequence and the latest ones, in order; empty if the message had none, or they are unknown
}

// NoteDeadLetter adds to the headers of a dead letter what its handler saw as the time and the sequence of the message. seq
// is 0 if there was none, and a time that is already known stays.
func NoteDeadLetter(h nats.Header, sent time.Time, seq uint64) {
	numbers := strings.Fields(h.Get(HeaderReplay))
	if len(numbers) == 0 {
		numbers = append(numbers, strconv.FormatInt(sent.UnixMilli(), 10))
	}
	if seq != 0 {
		numbers = append(numbers, strconv.FormatUint(seq, 10))
	}
	if excess := len(numbers) - 1 - maxReplaySeqs; excess > 0 {
		numbers = slices.Delete(numbers, 2, 2+excess)
	}
	h.Set(HeaderReplay, strings.Join(numbers, " "))
}

// ParseReplay returns nil unless the headers are those of a replayed dead letter.
func ParseReplay(h nats.Header) *Replay {
	numbers := strings.Fields(h.Get(HeaderReplay))
	if len(numbers) == 0 {
		if IsReplayID(h.Get(HeaderMsgID)) {
			return &Replay{}
		}
		return nil
	}
	r := &Replay{}
	if ms, err := strconv.ParseInt(numbers[0], 10, 64); err == nil {
		r.Sent = time.UnixMilli(ms)
	}
	for _, text := range numbers[1:] {
		if seq, err := strconv.ParseUint(text, 10, 64); err == nil {
			r.Seqs = append(r.Seqs, seq)
		}
	}
	return r
}
