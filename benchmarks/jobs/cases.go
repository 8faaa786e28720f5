package jobs

import (
	"fmt"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	caseSend1       = "send_1"
	caseSend16      = "send_16"
	caseSend64      = "send_64"
	caseBatch       = "batch"
	caseBacklog     = "backlog"
	caseLatency     = "latency"
	caseJobsStart16 = "jobs_start_16"
	caseJobsTx16    = "jobs_tx_16"
	caseJobsBatch   = "jobs_batch"
	caseJobsBacklog = "jobs_backlog"
	caseJobsWork    = "jobs_backlog_10ms"
	caseJobsMemory  = "jobs_memory"
	caseJobsLatency = "jobs_latency"
)

const (
	manySenders = 16
	mostSenders = 64
	// batchSize is the number of jobs in a batch.
	batchSize = 1000
	// mostBacklog caps the size of a backlog, because some peers are slow to store it.
	mostBacklog = 20_000
	// workTime is how long a handler takes in caseJobsWork.
	workTime = 10 * time.Millisecond
)

// jobCase is one case.
type jobCase struct {
	name     string
	costUnit string // the unit of a figure for which lower is better; empty for jobs per second
	// sample measures a side once.
	sample func(*side) (float64, error)
	// peers starts with the side of Catga that all others are compared with. A tuned peer is listed only if its
	// settings affect the case.
	peers []string
}

// cases are in the order in which they run.
var cases = []jobCase{
	{name: caseSend1, sample: sends(doSend, 1), peers: []string{peerMessages, peerJetStream, peerRiver, peerAsynq}},
	{
		name: caseSend16, sample: sends(doSend, manySenders),
		peers: []string{peerMessages, peerJetStream, peerRiver, peerRiverTuned, peerAsynq},
	},
	{
		name: caseSend64, sample: sends(doSend, mostSenders),
		peers: []string{peerMessages, peerJetStream, peerRiver, peerRiverTuned, peerAsynq, peerAsynqTuned},
	},
	{
		name: caseBatch, sample: sends(doBatch, batchSize),
		peers: []string{peerMessages, peerJetStream, peerRiver, peerRiverTuned, peerAsynq},
	},
	{
		name: caseBacklog, sample: backlog(0),
		peers: []string{
			peerMessages, peerMessagesTuned, peerJetStream, peerJetStreamTuned, peerRiver, peerRiverTuned, peerAsynq, peerAsynqTuned,
		},
	},
	{
		name: caseLatency, costUnit: "ms", sample: latency,
		peers: []string{peerMessages, peerJetStream, peerRiver, peerRiverTuned, peerAsynq, peerAsynqTuned},
	},
	{name: caseJobsStart16, sample: sends(doSend, manySenders), peers: []string{peerJobs, peerRaw, peerRiver, peerRiverTuned}},
	{name: caseJobsTx16, sample: sends(doTransact, manySenders), peers: []string{peerStateJobs, peerRaw, peerRiver, peerRiverTuned}},
	{name: caseJobsBatch, sample: sends(doBatch, batchSize), peers: []string{peerJobs, peerRaw, peerRiver, peerRiverTuned}},
	{
		name: caseJobsBacklog, sample: backlog(0),
		peers: []string{peerJobs, peerJobsTuned, peerJobsTraced, peerRaw, peerRiver, peerRiverTuned},
	},
	{name: caseJobsWork, sample: backlog(workTime), peers: []string{peerJobsTuned, peerRiverSlots}},
	{name: caseJobsMemory, costUnit: "MB", sample: workerMemory, peers: []string{peerJobs, peerJobsTenth}},
	{name: caseJobsLatency, costUnit: "ms", sample: latency, peers: []string{peerJobs, peerRiver, peerRiverTuned}},
}

// Targets implements bench.Suite. None applies with -rtt.
func (s *Suite) Targets() []bench.Target {
	if s.roundTrip > 0 {
		return nil
	}
	target := func(name string, servers int, peer, says string, met func(ratio float64) bool) bench.Target {
		return bench.Target{
			Case: name, Says: says,
			Applies: func(r bench.Result) bool { return r.Servers == servers && r.Peer == peer },
			Met:     func(r bench.Result) bool { return r.Ratio != nil && met(*r.Ratio) },
		}
	}
	atLeast := func(name string, servers int, least float64, peer string) bench.Target {
		says := fmt.Sprintf("at least %g of %s", least, peer)
		return target(name, servers, peer, says, func(ratio float64) bool { return ratio >= least })
	}
	traced := func(servers int) bench.Target {
		return target(caseJobsBacklog, servers, peerJobsTraced, "at least 0.8 of the rate remains with otel",
			func(ratio float64) bool { return 1/ratio >= 0.8 })
	}
	return []bench.Target{
		atLeast(caseJobsBacklog, 1, 0.7, peerRiverTuned),
		atLeast(caseJobsBacklog, 3, 0.9, peerRiverTuned),
		traced(1),
		traced(3),
		atLeast(caseJobsBatch, 1, 0.35, peerRiverTuned),
		atLeast(caseJobsBatch, 3, 0.5, peerRiverTuned),
		atLeast(caseBacklog, 3, 0.8, peerJetStream),
		atLeast(caseJobsStart16, 3, 1, peerRiverTuned),
		atLeast(caseJobsTx16, 3, 1, peerRiverTuned),
		target(caseJobsMemory, 1, peerJobsTenth, "at most 1.5 times the memory with a tenth of the backlog",
			func(ratio float64) bool { return ratio <= 1.5 }),
		atLeast(caseSend64, 3, 0.9, peerJetStream),
	}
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

// backlog measures how many jobs per second a worker drains, if each takes the given time. It sizes the next backlog by
// that rate, so that a sample takes about twice as long as in the other cases: the first and the last jobs of a backlog
// are not representative.
func backlog(work time.Duration) func(*side) (float64, error) {
	return func(s *side) (float64, error) {
		rate, err := drainBacklog(s, order{Do: doDrain, N: s.backlog, For: work})
		s.backlog = min(max(int(2*rate*s.size.sample.Seconds()), s.size.backlog), mostBacklog)
		return rate, err
	}
}

// workerMemory measures the peak memory of a worker that drains a large backlog.
func workerMemory(s *side) (float64, error) {
	drain := order{Do: doDrain, N: s.size.large, WatchMemory: true}
	if s.name == peerJobsTenth {
		drain.N /= 10
	}
	_, err := drainBacklog(s, drain)
	return float64(s.peak) / (1 << 20), err
}

// drainBacklog stores a backlog and measures the command that drains it.
func drainBacklog(s *side, drain order) (float64, error) {
	if err := s.tell(order{Do: doFill, N: drain.N}); err != nil {
		return 0, err
	}
	rate, err := s.measure(drain)
	if err != nil {
		return 0, err
	}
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
