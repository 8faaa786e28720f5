package members

import (
	"fmt"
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
