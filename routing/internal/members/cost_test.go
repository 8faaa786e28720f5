package members

import (
	"fmt"
	"hash/fnv"
	"testing"
)

func TestNextDoesNotAllocatePerMember(t *testing.T) {
	all := make([]Member, 1000)
	for i := range all {
		all[i] = Member{ID: fmt.Sprint("node-", i), Token: "t", Kinds: []string{"a"}}
	}
	v := (*View)(nil).Next(all, true)
	if got := testing.AllocsPerRun(5, func() { v = v.Next(all, true) }); got > 20 {
		t.Errorf("a view of %d known members takes %v allocations", len(all), got)
	}
}

// Nodes of all releases must agree on the owner of a task, so the hash cannot change.
func TestExtendHashIsFNV(t *testing.T) {
	h := fnv.New64a()
	h.Write([]byte("catga.keys.3 nöde"))
	if got := extendHash(extendHash(fnvOffset, "catga.keys.3 "), "nöde"); got != h.Sum64() {
		t.Errorf("got %x, want %x", got, h.Sum64())
	}
}
