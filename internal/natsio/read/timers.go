package read

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/wire"
)

// Readers ping for the timeouts of embedded servers. Any of them can restart with 500 ms, so a cached value proves
// nothing. Always assuming 500 ms would be simpler, but an idle leader's heartbeats are further apart, and reads would
// have to prompt them with synced writes.
//
// A reader trusts a leader for three quarters of a follower's timeout after their last contact. For an embedded follower
// it assumes 500 ms, unless pings show that one process with a longer timeout has run since then.

// timerCache holds what a connection has learned about the election timeouts of the servers. trust.go interprets it.
type timerCache struct {
	pinging flight.Limiter[struct{}]

	mu     sync.Mutex
	own    connectedServer
	byName map[string]serverTimer
}

// connectedServer describes the server of a connection.
type connectedServer struct {
	id      string
	timeout time.Duration
	isStock bool // It is not embedded, so neither are its peers.
}

// trustLeader returns the trust in a leader that was asked at some time to describe its group.
func trustLeader(ctx context.Context, nc *nats.Conn, group replicas.Group, asked time.Time) trust {
	stock := trust{lease: longestLease, incumbency: longestLease}
	if len(group.Followers) == 0 {
		return stock
	}
	roundTrip := time.Since(asked)
	c := natsio.StateOf[timerCache](nc)
	own := c.describeConnected(ctx, nc)
	if own.isStock {
		return stock
	}
	voters := group.Names(func(f replicas.Follower) bool { return f.Voting })
	age, isUnanimous := group.UnanimityAge()
	judge := func() (trust, bool) { return judgeTrust(own.timeout, c.lookUp(voters), asked.Add(-age), asked) }
	t, needsPing := judge()
	if !needsPing || !isUnanimous {
		return t
	}
	release, err := c.pinging.Acquire(ctx, struct{}{})
	if err != nil {
		return t
	}
	defer release()
	if _, needsPing = judge(); needsPing { // Concurrent reads share a ping.
		c.ping(ctx, nc, voters, peerReplyWait+2*roundTrip)
	}
	t, _ = judge()
	return t
}

// describeConnected asks the server of nc for its metadata, until it has answered once. An embedded server lets every user ask.
func (c *timerCache) describeConnected(ctx context.Context, nc *nats.Conn) connectedServer {
	id := nc.ConnectedServerId()
	c.mu.Lock()
	own := c.own
	c.mu.Unlock()
	if own.id != "" && own.id == id {
		return own
	}
	user, err := access.ReadPermissions(ctx, nc)
	if err != nil && !errors.Is(err, natsio.ErrDenied) {
		return connectedServer{timeout: wire.ShortestElectionTimeout}
	}
	metadata := user.ServerMetadata
	own = connectedServer{id: id, timeout: wire.ElectionTimeoutOf(metadata), isStock: !wire.IsEmbeddedServer(metadata)}
	natsio.PacerOf(nc).SetElectionTimeout(own.timeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own = own
	return own
}

func (c *timerCache) lookUp(names []string) []serverTimer {
	c.mu.Lock()
	defer c.mu.Unlock()
	timers := make([]serverTimer, len(names))
	for i, name := range names {
		timers[i] = c.byName[name]
	}
	return timers
}

func (c *timerCache) update(name string, change func(*serverTimer)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = map[string]serverTimer{}
	}
	timer := c.byName[name]
	change(&timer)
	c.byName[name] = timer
}

// ping records the replies of the servers until the named ones have answered.
func (c *timerCache) ping(ctx context.Context, nc *nats.Conn, names []string, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	missing := slices.Clone(names)
	asked := time.Now()
	pingServers(ctx, nc, func(s pingedServer) bool {
		c.update(s.Name, func(t *serverTimer) { *t = t.withReply(s.ID, wire.ElectionTimeoutOf(s.Metadata), asked, time.Now()) })
		missing = slices.DeleteFunc(missing, func(name string) bool { return name == s.Name })
		return len(missing) > 0
	})
	if errors.Is(ctx.Err(), context.Canceled) { // The servers have not had their time.
		return
	}
	for _, name := range missing {
		c.update(name, func(t *serverTimer) { t.pinged = asked })
	}
}
