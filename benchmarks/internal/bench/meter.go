package bench

import (
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// memorySampleInterval is short compared with the seconds that the Go runtime takes to return memory to the system, so
// a Meter does not miss a peak.
const memorySampleInterval = 50 * time.Millisecond

// Cost is what a process used during a measurement.
type Cost struct {
	// CPU is the sum of user and system time.
	CPU time.Duration
	// Memory is how far the memory of the Go runtime peaked above its level at the start, in bytes.
	Memory int64
}

// Meter measures the Cost of this process.
type Meter struct {
	cpu  time.Duration
	stop chan struct{}
	peak chan int64
}

// StartMeter starts a measurement. It first returns unused memory to the system, because the measured code could
// otherwise reuse the garbage of the setup unnoticed. The caller must call Stop.
func StartMeter() *Meter {
	debug.FreeOSMemory()
	base := readMemory()
	m := &Meter{cpu: ProcessorTime(), stop: make(chan struct{}), peak: make(chan int64)}
	go func() {
		tick := time.NewTicker(memorySampleInterval)
		defer tick.Stop()
		for peak := base; ; peak = max(peak, readMemory()) {
			select {
			case <-tick.C:
			case <-m.stop:
				m.peak <- max(peak, readMemory()) - base
				return
			}
		}
	}()
	return m
}

// Stop ends the measurement and returns its result.
func (m *Meter) Stop() Cost {
	close(m.stop)
	return Cost{CPU: ProcessorTime() - m.cpu, Memory: <-m.peak}
}

// readMemory returns the bytes that the Go runtime has mapped and not released: heap, stacks and its own bookkeeping.
func readMemory() int64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}

// StartMeter starts a Meter in the server's process.
func (s *Server) StartMeter() error { return s.ask("start-meter", &struct{}{}) }

// StopMeter returns what the server has used since StartMeter.
func (s *Server) StopMeter() (Cost, error) {
	var cost Cost
	err := s.ask("stop-meter", &cost)
	return cost, err
}
