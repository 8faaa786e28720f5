package jobs

import (
	"time"
)

const (
	caseSend1   = "send_1"
	caseSend16  = "send_16"
	caseSend4x4 = "send_4x4"
	caseBatch   = "batch"
	caseBacklog = "backlog"
	caseLatency = "latency"
)

const (
	manySenders = 16
	// batchSize is the number of jobs in a batch.
	batchSize = 1000
	// mostBacklog caps the size of a backlog, because some peers are slow to store it.
	mostBacklog = 10_000
)

// jobCase is one case. It runs both with and without syncing each job to disk.
type jobCase struct {
	name          string
	unit          string
	lowerIsBetter bool
	processes     int
	// sample measures a side once.
	sample func(*side) (float64, error)
}

// cases are in the order in which they run.
var cases = []jobCase{
	{name: caseSend1, unit: "jobs/s", processes: 1, sample: sends(doSend, 1)},
	{name: caseSend16, unit: "jobs/s", processes: 1, sample: sends(doSend, manySenders)},
	{name: caseSend4x4, unit: "jobs/s", processes: 4, sample: sends(doSend, 4)},
	{name: caseBatch, unit: "jobs/s", processes: 1, sample: sends(doBatch, batchSize)},
	{name: caseBacklog, unit: "jobs/s", processes: 1, sample: backlog},
	{name: caseLatency, unit: "ms", lowerIsBetter: true, processes: 1, sample: latency},
}

// sends measures how many jobs per second are stored while no worker runs.
func sends(do string, n int) func(*side) (float64, error) {
	return func(s *side) (float64, error) {
		rate, err := s.measure(order{Do: do, N: n, For: s.size.sample})
		if err != nil {
			return 0, err
		}
		return rate, s.tell(order{Do: doClear})
	}
}

// backlog measures how many jobs per second a worker drains. It sizes the next backlog by that rate, so that a sample
// takes about as long as in the other cases.
func backlog(s *side) (float64, error) {
	n := s.backlog
	if err := s.tell(order{Do: doFill, N: n}); err != nil {
		return 0, err
	}
	rate, err := s.measure(order{Do: doDrain, N: n})
	if err != nil {
		return 0, err
	}
	s.backlog = min(max(int(rate*s.size.sample.Seconds()), s.size.backlog), mostBacklog)
	return rate, s.tell(order{Do: doStop})
}

// latency measures the time from sending a job until its handler starts.
func latency(s *side) (float64, error) {
	if err := s.tell(order{Do: doTrickle, N: 1}); err != nil { // This starts the worker.
		return 0, err
	}
	if _, err := s.measure(order{Do: doTrickle, N: s.size.latency}); err != nil {
		return 0, err
	}
	return float64(s.median) / float64(time.Millisecond), s.tell(order{Do: doStop})
}
