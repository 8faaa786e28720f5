package integrity

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"time"
)

// syncFile exists in the data directory during a probe.
const syncFile = "catga.sync"

// probe is one durable write. Its other fields are valid once done is closed.
type probe struct {
	done chan struct{}
	syncTiming
	err error
}

// prober runs one probe at a time, because each one that hangs occupies a thread.
type prober struct {
	path string

	mu       sync.Mutex
	latest   *probe
	isClosed bool
	writing  sync.WaitGroup
}

// startProbe returns the probe in progress, or a new one. It returns nil after close.
func (p *prober) startProbe() *probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed {
		return nil
	}
	if p.latest == nil || isDone(p.latest.done) {
		next := &probe{done: make(chan struct{})}
		p.latest = next
		p.writing.Go(func() {
			defer close(next.done)
			next.syncTiming, next.err = timeSync(p.path)
		})
	}
	return p.latest
}

func (p *prober) close() {
	p.mu.Lock()
	p.isClosed = true
	p.mu.Unlock()
	p.writing.Wait()
}

func timeSync(path string) (syncTiming, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return syncTiming{}, err
	}
	_, err = f.WriteAt([]byte{1}, 0)
	began := time.Now()
	err = errors.Join(err, f.Sync())
	synced := time.Now()
	runtime.Gosched()
	timing := syncTiming{took: synced.Sub(began), cpuWait: time.Since(synced)}
	return timing, errors.Join(err, f.Close(), os.Remove(path))
}

func isDone(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// waitStep is the unit in which outlasts measures time.
const waitStep = 100 * time.Millisecond

// outlasts reports whether an operation is still running after a duration. It counts steps, each of which also queues for a
// CPU, so the time for which the process is paused or starved does not count.
func outlasts(done <-chan struct{}, d time.Duration) bool {
	for range d / waitStep {
		select {
		case <-done:
			return false
		case <-time.After(waitStep):
			runtime.Gosched()
		}
	}
	return !isDone(done)
}
