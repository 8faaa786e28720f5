package state

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go"
)

func TestWhoMayChangeAValue(t *testing.T) {
	last := writer{key: "ann smith", fence: 20, seq: 7}
	for name, is := range map[string]struct {
		writer writer
		last   writer
		again  bool
		fenced bool
		err    bool
	}{
		"the first one":              {writer: writer{key: "ann smith", fence: 5, seq: 1}},
		"the next one":               {writer: writer{key: "ann smith", fence: 21, seq: 8}, last: last},
		"the next one, in one run":   {writer: writer{key: "ann smith", fence: 20, seq: 8}, last: last},
		"the same one again":         {writer: writer{key: "ann smith", fence: 21, seq: 7}, last: last, again: true},
		"an earlier one again":       {writer: writer{key: "ann smith", fence: 22, seq: 3}, last: last, again: true},
		"one that has lost its key":  {writer: writer{key: "ann smith", fence: 19, seq: 7}, last: last, fenced: true, err: true},
		"one with another key":       {writer: writer{key: "bob", fence: 21, seq: 8}, last: last, err: true},
		"one without a key":          {writer: writer{}, last: last, err: true},
		"one without a key, at once": {writer: writer{}, err: true},
	} {
		again, err := is.writer.checkAgainst(is.last)
		if again != is.again || (err != nil) != is.err || errors.Is(err, ErrFenced) != is.fenced {
			t.Errorf("%s: %v, %v", name, again, err)
		}
	}
	if got := lastWriter(nats.Header{headerBy: {last.String()}}); got != last {
		t.Errorf("%+v comes back as %+v", last, got)
	}
	for _, bad := range []string{"", "1 2", "x y z"} {
		if got := lastWriter(nats.Header{headerBy: {bad}}); got.seq != 0 {
			t.Errorf("%q is %+v", bad, got)
		}
	}
}
