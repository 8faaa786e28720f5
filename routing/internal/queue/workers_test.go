package queue

import (
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
)

// A job that was pulled for a free slot can still wait behind prefetched ones, and be canceled meanwhile.
func TestNoJobStartsWithAnOldRecord(t *testing.T) {
	p := &puller{consumer: &consumer{slots: 1}}
	p.runs.waiting = []*message{{record: &read.Message{}, recordRead: time.Now().Add(-time.Minute)}}
	if m := p.takeNext(nil, false); m.record != nil {
		t.Error("the job starts with a record that was read a minute ago")
	}
}
