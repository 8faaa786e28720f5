package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/internal/etcd"
	"github.com/catga/catga-go/internal/natsio"
)

// writeTimeout is short because etcd does not reject a write that it has forwarded to a dead leader.
const writeTimeout = 100 * time.Millisecond

var roleCandidate = bench.AddRole("failover-etcd-candidate", runCandidate)

// runCandidate is the main function of a copy that uses etcd's leader election.
func runCandidate(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var cfg copyConfig
	if err := in.Decode(&cfg); err != nil {
		return err
	}
	c, err := etcd.Dial(ctx, cfg.URL, etcd.SessionTTL)
	if err != nil {
		return err
	}
	defer c.Close()
	report := newReporter(out)
	report(joined, "")
	if err := concurrency.NewElection(c.Session, "/boss").Campaign(ctx, ""); err != nil {
		return err
	}
	report(elected, "")
	return in.Decode(&cfg) // The input is closed if the parent exits.
}

// measureEtcd first kills candidates and then servers, because an election among the servers extends all sessions.
func measureEtcd(ctx context.Context, servers *etcd.Servers, kills int) (samples, error) {
	t := &trio{role: roleCandidate, heartbeat: etcd.SessionTTL / 3}
	for i, url := range servers.URLs {
		t.configs[i].URL = url
	}
	s, err := t.measureKills(ctx, kills)
	if err != nil {
		return s, err
	}
	for i := range kills {
		stall, err := measureNextWrite(ctx, servers)
		if err != nil {
			return s, fmt.Errorf("kill %d of a server: %w", i+1, err)
		}
		s.work = append(s.work, stall.Seconds())
	}
	return s, nil
}

// measureNextWrite returns the time from a kill of the leading server until a follower has acknowledged a write.
func measureNextWrite(ctx context.Context, servers *etcd.Servers) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if err := servers.StartMissing(); err != nil {
		return 0, err
	}
	var clients []*etcd.Client
	for _, url := range servers.URLs {
		c, err := etcd.Dial(ctx, url, etcd.SessionTTL)
		if err != nil {
			return 0, err
		}
		defer c.Close()
		clients = append(clients, c)
	}
	natsio.Sleep(ctx, settleTime+rand.N(writeTimeout))
	leader, err := findLeadingServer(ctx, clients)
	if err != nil {
		return 0, err
	}
	killed := time.Now()
	servers.Kill(leader)
	for {
		attempt, cancel := context.WithTimeout(ctx, writeTimeout)
		_, err := clients[(leader+1)%len(clients)].Put(attempt, "/key", "")
		cancel()
		if err == nil || !natsio.Sleep(ctx, time.Millisecond) {
			return time.Since(killed), err
		}
	}
}

func findLeadingServer(ctx context.Context, clients []*etcd.Client) (int, error) {
	for i, c := range clients {
		status, err := c.Status(ctx, c.Endpoints()[0])
		if err != nil {
			return 0, err
		}
		if status.Leader == status.Header.MemberId {
			return i, nil
		}
	}
	return 0, errors.New("no server is the leader")
}
