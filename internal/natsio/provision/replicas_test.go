package provision

import (
	"slices"
	"testing"
)

func TestReplication(t *testing.T) {
	for _, c := range []struct {
		have  Replication
		usual int
		fewer []string
	}{
		{nil, 0, nil},
		{Replication{"a": 1, "b": 1}, 1, nil},
		{Replication{"a": 3, "b": 1}, 3, []string{"b"}},
		{Replication{"a": 5, "b": 3, "c": 5, "d": 1}, 5, []string{"b", "d"}},
		{Replication{"a": 5, "b": 3, "c": 3}, 3, nil}, // An operator has given one stream more.
	} {
		if c.have.Usual() != c.usual || !slices.Equal(c.have.Fewer(), c.fewer) || (c.have.Check() != nil) != (c.fewer != nil) {
			t.Errorf("%v: got %d, %v and %v", c.have, c.have.Usual(), c.have.Fewer(), c.have.Check())
		}
	}
}
