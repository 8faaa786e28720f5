package groupstate

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
)

// Whatever is dropped, repeated or rewound, a position counts exactly the dropped events as finished.
func TestGapsHoldExactlyTheDroppedEvents(t *testing.T) {
	const last = 40
	for seed := range uint64(200) {
		random, p := rand.New(rand.NewPCG(seed, 0)), &Position{}
		var dropped [last + 1]bool
		for range 30 {
			from := 1 + random.Uint64N(last)
			if random.IntN(8) == 0 {
				p.Rewind(from)
				clear(dropped[from:])
			} else {
				g := Gap{From: from, Through: min(from+random.Uint64N(4), last)}
				p.Drop([]Gap{g}, 0)
				p.Drop([]Gap{g}, 0)
				for seq := g.From; seq <= g.Through; seq++ {
					dropped[seq] = true
				}
			}
			for seq := uint64(1); seq <= last; seq++ {
				if done := seq <= p.At || p.IsDropped(&read.Message{Seq: seq, Time: time.Unix(0, 0)}); done != dropped[seq] {
					t.Fatalf("seed %d: event %d is done: %v, in %+v", seed, seq, done, p)
				}
			}
		}
	}
}

func TestIntersection(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{"order.paid", "order.>", "order.paid"},
		{"*.paid", "order.*", "order.paid"},
		{">", "order.*", "order.*"},
		{"order.*.eu", "order.>", "order.*.eu"},
		{"order.paid", "order.placed", ""},
		{"order", "order.>", ""},
		{"order.*", "order.paid.eu", ""},
	} {
		for _, pair := range [][2]string{{c.a, c.b}, {c.b, c.a}} {
			if got, ok := Intersection(pair[0], pair[1]); ok != (c.want != "") || ok && got != c.want {
				t.Errorf("%v: got %q, %v, want %q", pair, got, ok, c.want)
			}
		}
	}
}
