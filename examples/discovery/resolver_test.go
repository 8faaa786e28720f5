package main

import (
	"slices"
	"testing"

	"github.com/catga/catga-go/presence"
)

func TestChooseAddresses(t *testing.T) {
	type entries = []presence.Entry[string]
	for _, c := range []struct {
		entries entries
		want    []string
	}{
		{nil, nil},
		{entries{{Value: "b"}, {Value: "a"}, {Value: "b"}}, []string{"a", "b"}},
		{entries{{Value: "b"}, {Value: "a", Unready: true}}, []string{"b"}},
		{entries{{Value: "b", Unready: true}, {Value: "a", Unready: true}}, []string{"a", "b"}},
	} {
		if got := chooseAddresses(c.entries); !slices.Equal(got, c.want) {
			t.Errorf("chooseAddresses(%+v) = %q, want %q", c.entries, got, c.want)
		}
	}
}
