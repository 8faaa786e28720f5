package jobs

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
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
	// clear removes the waiting jobs.
	clear(ctx context.Context) error
	close()
}

// peer is one job queue implementation with its settings.
type peer struct {
	name string
	// server is a key of servers.
	server string
	open   func(ctx context.Context, url string) (queue, error)
	// cases lists the cases that the settings of a tuned peer affect. nil means all cases.
	cases []string
}

const ours = "ours"

// peers lists the implementations to compare. Catga comes first.
var peers = []peer{
	{name: ours, server: "nats with catga", open: openCatga},
	{name: "jetstream", server: "nats", open: openJetStream},
	{name: "river", server: "postgres", open: openRiver(false)},
	{name: "river tuned", server: "postgres", open: openRiver(true), cases: []string{caseSend16, caseBatch, caseBacklog, caseLatency}},
	{name: "asynq", server: "redis", open: openAsynq(false)},
	{name: "asynq tuned", server: "redis", open: openAsynq(true), cases: []string{caseBacklog, caseLatency}},
}

func peerNamed(name string) (peer, error) {
	i := slices.IndexFunc(peers, func(p peer) bool { return p.name == name })
	if i < 0 {
		return peer{}, fmt.Errorf("unknown peer %q", name)
	}
	return peers[i], nil
}

// server is a running server.
type server struct {
	url string
	pid int
	end func()
}

// syncEvery is how often servers sync to disk in the cases that do not sync each job.
const syncEvery = time.Second

// servers holds the functions that start the peers' servers. A synced server syncs each job to disk before
// acknowledging it.
var servers = map[string]func(ctx context.Context, synced bool) (*server, error){
	"nats with catga": startCatga, "nats": startNATS, "postgres": startPostgres, "redis": startRedis,
}

func startNATS(_ context.Context, synced bool) (*server, error) {
	every := syncEvery
	if synced {
		every = 0
	}
	s, err := bench.StartSynced(every)
	if err != nil {
		return nil, err
	}
	return &server{url: s.URL(), pid: s.All()[0].PID(), end: s.Close}, nil
}
