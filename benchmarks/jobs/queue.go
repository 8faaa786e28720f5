package jobs

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
)

// Job is the payload that every peer stores, about 200 bytes of JSON.
type Job struct {
	Sent     time.Time `json:"sent"`
	Customer string    `json:"customer"`
	Address  string    `json:"address"`
	Text     string    `json:"text"`
}

// Kind implements cluster.Message and river.JobArgs.
func (Job) Kind() string { return "invoice" }

func newJob() Job {
	return Job{
		Sent: time.Now(), Customer: "Example Trading Company", Address: "accounts@example.com",
		Text: "Thank you for your order. You find the invoice in the attachment.",
	}
}

func newJobs(n int) []Job {
	all := make([]Job, n)
	for i := range all {
		all[i] = newJob()
	}
	return all
}

// queue is the application's view of a job queue.
type queue interface {
	// send returns when the job is stored.
	send(ctx context.Context, j Job) error
	// sendBatch stores many jobs with the peer's fastest method.
	sendBatch(ctx context.Context, all []Job) error
	// work handles jobs until stop is called.
	work(ctx context.Context, handle func(Job)) (stop func() error, err error)
	// empty reports whether the server has recorded that all jobs are done.
	empty(ctx context.Context) (bool, error)
	// clear removes all jobs.
	clear(ctx context.Context) error
	close()
}

// peer is one job queue implementation with its settings.
type peer struct {
	// server is a key of servers.
	server string
	open   func(ctx context.Context, at endpoint) (queue, error)
}

// endpoint tells a client how to reach its server.
type endpoint struct {
	URL        string
	Replicated bool
}

// The names of the peers.
const (
	peerMessages       = "messages"
	peerMessagesTuned  = "messages tuned"
	peerJobs           = "jobs"
	peerJobsTuned      = "jobs tuned"
	peerJobsTraced     = "jobs with otel"
	peerJobsTenth      = "a tenth of the jobs"
	peerStateJobs      = "jobs with state"
	peerRaw            = "raw"
	peerJetStream      = "jetstream"
	peerJetStreamTuned = "jetstream tuned"
	peerRiver          = "river"
	peerRiverTuned     = "river tuned"
	peerRiverSlots     = "river 1000"
	peerAsynq          = "asynq"
	peerAsynqTuned     = "asynq tuned"
)

// peers holds the implementations to compare, by name.
var peers = map[string]peer{
	peerMessages:       {serverCatga, openMessages()},
	peerMessagesTuned:  {serverCatga, openMessages(cluster.Concurrency(tunedSlots))},
	peerJobs:           {serverCatga, openJobs()},
	peerJobsTuned:      {serverCatga, openJobs(cluster.Concurrency(tunedSlots))},
	peerJobsTraced:     {serverCatga, openTracedJobs},
	peerJobsTenth:      {serverCatga, openJobs()},
	peerStateJobs:      {serverCatga, openStateJobs},
	peerRaw:            {serverNATS, openRaw},
	peerJetStream:      {serverNATS, openJetStream(false)},
	peerJetStreamTuned: {serverNATS, openJetStream(true)},
	peerRiver:          {serverPostgres, openRiver(false, riverWorkers)},
	peerRiverTuned:     {serverPostgres, openRiver(true, riverTunedWorkers)},
	peerRiverSlots:     {serverPostgres, openRiver(true, tunedSlots)},
	peerAsynq:          {serverRedis, openAsynq(false)},
	peerAsynqTuned:     {serverRedis, openAsynq(true)},
}

// sendConcurrently stores a batch with concurrent senders, for peers that have no batch operation.
func sendConcurrently(ctx context.Context, q queue, senders int, all []Job) error {
	var (
		wg     sync.WaitGroup
		next   atomic.Int64
		failed = make([]error, senders)
	)
	for sender := range senders {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(len(all)) && failed[sender] == nil; i = next.Add(1) {
				failed[sender] = q.send(ctx, all[i-1])
			}
		})
	}
	wg.Wait()
	return cmp.Or(failed...)
}
