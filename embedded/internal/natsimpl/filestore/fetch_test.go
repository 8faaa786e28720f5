package filestore

import (
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"
)

func TestOnlyTheMessagesOfTheSnapshotAreCopied(t *testing.T) {
	var sparse avl.SequenceSet
	sparse.Insert(8)
	sparse.Insert(10)
	c := &Copy{snapshot: Range{3, 12}, deleted: server.DeleteBlocks{&server.DeleteRange{First: 5, Num: 2}, &sparse}}

	var got []uint64
	for seq := range uint64(15) {
		if c.isInSnapshot(seq) {
			got = append(got, seq)
		}
	}
	if want := []uint64{3, 4, 7, 9, 11, 12}; !slices.Equal(got, want) {
		t.Errorf("isInSnapshot() holds for %v, want %v", got, want)
	}
}
