package wire

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

func TestReplayKeepsTheFirstTimeAndBoundsTheSequences(t *testing.T) {
	h, first := nats.Header{}, time.UnixMilli(1_900_000_000_000)
	for i := range uint64(12) {
		NoteDeadLetter(h, first.Add(time.Duration(i)*time.Hour), 100+i)
		NoteDeadLetter(h, first.Add(time.Minute), 0)
	}
	want := []uint64{100, 105, 106, 107, 108, 109, 110, 111}
	if r := ParseReplay(h); !r.Sent.Equal(first) || !slices.Equal(r.Seqs, want) {
		t.Errorf("got %+v, want %v and %v", r, first, want)
	}
}

func TestParseReplayWithoutItsHeader(t *testing.T) {
	if r := ParseReplay(nats.Header{HeaderMsgID: {"order-17@work"}}); r != nil {
		t.Errorf("a message that was never a dead letter has %+v", r)
	}
	if r := ParseReplay(nats.Header{HeaderMsgID: {ReplayIDPrefix + "1.2"}}); r == nil || !r.Sent.IsZero() || r.Seqs != nil {
		t.Errorf("the replay of an earlier release has %+v, want an empty Replay", r)
	}
}
