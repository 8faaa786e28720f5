package jobrecord

import "testing"

func TestIsRedelivery(t *testing.T) {
	for name, c := range map[string]struct {
		first, second Origin
		want          bool
	}{
		"another delivery":                    {NewOrigin("m", "1"), NewOrigin("m", "2"), true},
		"the same delivery":                   {NewOrigin("m", "1"), NewOrigin("m", "1"), false},
		"another message":                     {NewOrigin("m", "1"), NewOrigin("n", "2"), false},
		"a handler after another caller":      {NoHandler, NewOrigin("m", "1"), false},
		"another caller after a handler":      {NewOrigin("m", "1"), NoHandler, false},
		"a handler after an earlier release":  {"", NewOrigin("m", "1"), true},
		"no handler after an earlier release": {"", NoHandler, false},
	} {
		if got := (Start{StartedBy: c.second}).IsRedelivery(&Record{StartedBy: c.first}); got != c.want {
			t.Errorf("%s: IsRedelivery() = %t, want %t", name, got, c.want)
		}
	}
}
