package read

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// Whatever the server suggests, the result is the first message from the given time on.
func TestFindByTimeWithAnyHint(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var stored []Message
		for seq, n := uint64(0), random.IntN(40); len(stored) < n; {
			seq += 1 + random.Uint64N(1<<random.IntN(20))
			stored = append(stored, Message{Seq: seq, Time: time.Unix(int64(len(stored)/2), 0)})
		}
		at := func(i int) (Message, bool, error) {
			if i < 0 || i >= len(stored) {
				return Message{}, false, nil
			}
			return stored[i], true, nil
		}
		start, hint, requests := time.Unix(random.Int64N(22)-1, 0), random.IntN(len(stored)+1), 0
		got, ok, err := findByTime(Query{StartTime: &start, NextBySubj: ">"}, func(q Query) (Message, bool, error) {
			requests++
			switch {
			case q.StartTime != nil:
				return at(hint)
			case q.LastBySubj != "" && hint%2 == 0: // The last sequence has been removed.
				return at(-1)
			case q.LastBySubj != "":
				return at(len(stored) - 1)
			}
			return at(slices.IndexFunc(stored, func(m Message) bool { return m.Seq >= q.Seq }))
		})
		want, wantOK, _ := at(slices.IndexFunc(stored, func(m Message) bool { return !m.Time.Before(start) }))
		if err != nil || ok != wantOK || got.Seq != want.Seq || requests > 120 {
			t.Fatalf("got %d, %t, %v after %d requests, want %d", got.Seq, ok, err, requests, want.Seq)
		}
	}
}

// Removing the newest messages first leaves the server with an empty last block.
func TestSearchByTimeAfterRemovals(t *testing.T) {
	nc := natstest.Dial(t, natstest.Start(t).URL())
	js, s := createStream(t, nc, jetstream.StreamConfig{MaxBytes: 64 << 20})
	const all = 22
	for range all {
		_, err := js.Publish(t.Context(), "s.a", make([]byte, 400<<10))
		must(t, err)
	}
	for seq := uint64(all); seq > 0; seq-- {
		want, _, err := Get(t.Context(), nc, "S", Query{Seq: seq})
		got, _, getErr := Get(t.Context(), nc, "S", Query{StartTime: &want.Time, NextBySubj: ">"})
		n, _, countErr := Count(t.Context(), nc, "S", Query{StartTime: &want.Time, NextBySubj: "s.a"})
		if err := errors.Join(err, getErr, countErr); err != nil || got.Seq != seq || n != 1 {
			t.Fatalf("found message %d and counted %d, want %d and 1: %v", got.Seq, n, seq, err)
		}
		if last, _, err := Last(t.Context(), nc, "S", "s.a"); err != nil || last.Seq != seq {
			t.Fatalf("the last message is %d, want %d: %v", last.Seq, seq, err)
		}
		must(t, s.DeleteMsg(t.Context(), seq))
	}
}
