package eventspace

import "testing"

func TestRoomFor(t *testing.T) {
	const size = 10
	backlogOfA := usage{limit: 8000, raisedLimit: 8000, bytes: 7100, events: 710, kinds: map[string]uint64{"a": 710}}
	nearlyFull := usage{limit: 1000, raisedLimit: 2000, bytes: 980, events: 98, kinds: map[string]uint64{"a": 90, "b": 8}}
	estimated := usage{limit: 8000, raisedLimit: 8000, bytes: 8000, events: 800}

	tests := []struct {
		name  string
		usage usage
		class class
		fits  bool
	}{
		{"a kind stops at seven eighths", backlogOfA, class{kind: "a"}, false},
		{"a subscriber may go beyond that", backlogOfA, class{kind: "a", isSubscriber: true}, true},
		{"so may another kind", backlogOfA, class{kind: "b"}, true},
		{"a kind with a backlog leaves space for others", nearlyFull, class{kind: "b"}, false},
		{"a kind without one may take it", nearlyFull, class{kind: "c"}, true},
		{"a raised limit is for subscribers", nearlyFull, class{kind: "a", isSubscriber: true}, true},
		{"an estimate admits three quarters", estimated.countOnly(600, 0), class{kind: "a"}, true},
		{"an estimate keeps a margin", estimated.countOnly(650, 0), class{kind: "b"}, false},
	}
	for _, tt := range tests {
		if room := tt.usage.roomFor(tt.class, size); (room >= 0) != tt.fits {
			t.Errorf("%s: roomFor() = %d, want the event to fit: %v", tt.name, room, tt.fits)
		}
	}
}
