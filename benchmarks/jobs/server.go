package jobs

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

// environment is the replication and the distance of all servers of a run.
type environment struct {
	// servers is the number of NATS servers. If it is above 1, PostgreSQL and Redis have one replica each, which is as
	// many as must confirm a write in a NATS cluster of three.
	servers int
	// roundTrip is added between clients and their server, but not between the servers that replicate a job.
	roundTrip time.Duration
}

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

// startServer starts the server with a name, at the distance that the environment asks for.
func startServer(ctx context.Context, name string, env environment) (*server, error) {
	srv, err := servers[name](ctx, env)
	if err != nil || env.roundTrip == 0 {
		return srv, err
	}
	if err := srv.delayClients(ctx, env.roundTrip); err != nil {
		srv.stop()
		return nil, fmt.Errorf("delay the clients: %w", err)
	}
	return srv, nil
}

// portInURL finds the port in a NATS URL, a Redis address and a PostgreSQL connection string.
var portInURL = regexp.MustCompile(`(127\.0\.0\.1(?::| port=))(\d+)`)

// delayClients points the URL to a proxy in this process, so its CPU time counts for no peer.
func (s *server) delayClients(ctx context.Context, roundTrip time.Duration) error {
	match := portInURL.FindStringSubmatch(s.url)
	if match == nil {
		return fmt.Errorf("%q has no loopback port", s.url)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var proxy sync.WaitGroup
	proxy.Go(func() { bench.ServeDelayed(ctx, listener, "127.0.0.1:"+match[2], roundTrip/2) })
	s.url = strings.Replace(s.url, match[0], fmt.Sprint(match[1], listener.Addr().(*net.TCPAddr).Port), 1)
	endServer := s.end
	s.end = func() {
		cancel()
		proxy.Wait()
		endServer()
	}
	return nil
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
