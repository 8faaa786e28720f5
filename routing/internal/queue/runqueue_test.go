package queue

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
)

// A job that was pulled for a free slot can still wait behind prefetched ones, and be canceled meanwhile.
func TestNoJobStartsWithAnOldRecord(t *testing.T) {
	q := &runQueue{slots: 1}
	q.waiting = []*message{{record: &read.Message{}, recordRead: time.Now().Add(-time.Minute)}}
	if m := q.takeNext(nil, false); m.record != nil {
		t.Error("the job starts with a record that was read a minute ago")
	}
}

func TestIdleWorkersExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &runQueue{slots: 16}
		defer q.close()
		var exited atomic.Int32
		for range q.slots {
			go func() {
				q.runWorker()
				exited.Add(1)
			}()
		}
		synctest.Wait()
		for range 10 {
			q.releaseIdleWorkers()
		}
		synctest.Wait()
		if exited.Load() != 15 || len(q.idle) != 1 {
			t.Errorf("%d of 16 workers have exited, and %d are parked", exited.Load(), len(q.idle))
		}
	})
}
