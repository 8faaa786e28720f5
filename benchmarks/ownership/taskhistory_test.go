package ownership

import (
	"testing"
	"time"
)

func TestMovesAreSummarized(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	h := make(taskHistory, 2)
	for _, e := range []event{
		{Is: begins, ID: 0, node: "a", At: at(1)},
		{Is: begins, ID: 1, node: "b", At: at(1)},
		{Is: killed, node: "a", At: at(5)},
		{Is: begins, ID: 0, node: "c", At: at(7)},
		{Is: begins, ID: 1, node: "c", At: at(8)},
		{Is: ends, ID: 1, node: "b", At: at(9)},
	} {
		h.add(e)
	}
	if got, want := h.summarize(at(5), "a"), (moves{longestGap: 2 * time.Second, overlaps: 1, needless: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if !h.isPlaced(func(int) string { return "c" }) || h.findLargestShare() != 2 {
		t.Errorf("c does not run both tasks: %v", h)
	}
}
