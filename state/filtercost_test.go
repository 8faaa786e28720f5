package state

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestIsFilterTooSlow(t *testing.T) {
	const disk, memory = jetstream.FileStorage, jetstream.MemoryStorage
	for _, c := range []struct {
		name                        string
		matches, keys, writes, size int
		storage                     jetstream.StorageType
		want                        bool
	}{
		{"all keys", 10_000, 10_000, 5, 150, disk, true},
		{"few keys beside one that changes often", 1200, 1201, 20, 150, disk, true},
		{"half of a large store", 500_000, 1_000_000, 5, 150, disk, true},
		{"a tenth of a large store", 100_000, 1_000_000, 5, 150, disk, false},
		{"keys that were written once", 10_000, 20_000, 1, 150, disk, false},
		{"beside large values", 10_000, 11_000, 5, 50_000, disk, false},
		{"in memory", 10_000, 20_000, 5, 150, memory, false},
	} {
		info := &jetstream.StreamInfo{
			Config: jetstream.StreamConfig{Storage: c.storage},
			State:  jetstream.StreamState{Msgs: uint64(c.keys), Bytes: uint64(c.keys * c.size), NumDeleted: c.keys * (c.writes - 1)},
		}
		if got := isFilterTooSlow(c.matches, c.keys*c.writes/c.matches, info); got != c.want {
			t.Errorf("%s: isFilterTooSlow() = %v, want %v", c.name, got, c.want)
		}
	}
}
