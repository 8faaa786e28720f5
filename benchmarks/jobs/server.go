package jobs

import (
	"context"
	"time"
)

// environment is the durability that all servers of a run provide.
type environment struct {
	// servers is the number of NATS servers. If it is above 1, PostgreSQL and Redis have one replica each, which is as
	// many as must confirm a write in a NATS cluster of three.
	servers int
	// synced makes the servers sync each job to disk before they acknowledge it.
	synced bool
}

func (e environment) caseName(c jobCase) string {
	if e.synced {
		return c.name + syncedSuffix
	}
	return c.name
}

// syncEvery is how often servers sync to disk in the cases that do not sync each job.
const syncEvery = time.Second

// server is a running server that clients connect to.
type server struct {
	url string
	pid int
	end func() // stops this server only
	// others are the servers that hold the other copies of its data.
	others []*server
	// beforeCase, if it is not nil, runs when the clients of a case have connected.
	beforeCase func(context.Context) error
}

// The names of the servers.
const (
	serverCatga    = "nats with catga"
	serverNATS     = "nats"
	serverPostgres = "postgres"
	serverRedis    = "redis"
)

// servers holds the functions that start the peers' servers.
var servers = map[string]func(context.Context, environment) (*server, error){
	serverCatga: startCatga, serverNATS: startNATS, serverPostgres: startRiver, serverRedis: startRedis,
}

func (s *server) endpoint() endpoint { return endpoint{URL: s.url, Replicated: len(s.others) > 0} }

func (s *server) listPIDs() []int {
	pids := []int{s.pid}
	for _, other := range s.others {
		pids = append(pids, other.pid)
	}
	return pids
}

func (s *server) prepare(ctx context.Context) error {
	if s.beforeCase == nil {
		return nil
	}
	return s.beforeCase(ctx)
}

// stop stops all servers.
func (s *server) stop() {
	s.stopOthers()
	s.end()
}

func (s *server) stopOthers() {
	for _, other := range s.others {
		other.end()
	}
	s.others = nil
}
