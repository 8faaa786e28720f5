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
	p := &puller{consumer: &consumer{slots: 1}}
	p.runs.waiting = []*message{{record: &read.Message{}, recordRead: time.Now().Add(-time.Minute)}}
	if m := p.takeNext(nil, false); m.record != nil {
		t.Error("the job starts with a record that was read a minute ago")
	}
}

func TestIdleWorkersExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &puller{consumer: &consumer{slots: 16}}
		defer p.runs.close()
		var exited atomic.Int32
		for range p.slots {
			go func() {
				p.runWorker()
				exited.Add(1)
			}()
		}
		synctest.Wait()
		for range 10 {
			p.runs.releaseIdleWorkers()
		}
		synctest.Wait()
		if exited.Load() != 15 || len(p.runs.idle) != 1 {
			t.Errorf("%d of 16 workers have exited, and %d are parked", exited.Load(), len(p.runs.idle))
		}
	})
}
