package services

import (
	"strings"
	"testing"
)

func TestSplit(t *testing.T) {
	for _, c := range []struct {
		a, b string // an ID and the kinds
		want bool
	}{
		{"billing-1 paid", "mail-x7k2qa paid", true},
		{"a paid charge", "b paid mail", true},
		{"billing-1 paid old", "billing-2 paid new", false},
		{"worker-eu-1 paid", "worker-us-1 paid", false},
		{"a paid", "b paid new", false},
		{"ip-10-0-0-1 paid", "vm-2 paid", false},
		{"blue-1 paid", "green-1 paid", false},
	} {
		a, b := strings.Fields(c.a), strings.Fields(c.b)
		if _, _, got := Split([]Member{{a[0], a[1:]}, {b[0], b[1:]}}); got != c.want {
			t.Errorf("%q and %q: got %v", c.a, c.b, got)
		}
	}
}
