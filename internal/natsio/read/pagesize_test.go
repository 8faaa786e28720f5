package read

import (
	"testing"
	"time"
)

func TestPagesGrowOnlyAsFarAsATransferProves(t *testing.T) {
	r := reader{streamCache: &streamCache{}}
	for _, step := range []struct {
		bytes int
		took  time.Duration
		want  int
	}{
		{20 << 10, 0, firstPageBytes},
		{20 << 10, 0, firstPageBytes},
		{firstPageBytes, time.Millisecond, pageGrowth * firstPageBytes},
		{1 << 20, 2 * pageTime, 1 << 19},
		{1 << 19, time.Minute, minPageBytes},
	} {
		r.recordTransfer([]Message{{}, {Data: make([]byte, step.bytes-storedHeaderBytes)}}, step.took)
		facts := r.facts()
		if got := facts.currentPageBytes(); got != step.want {
			t.Errorf("after %d bytes in %v, a page has %d bytes, want %d", step.bytes, step.took, got, step.want)
		}
	}
}
