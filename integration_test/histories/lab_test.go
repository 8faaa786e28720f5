package histories

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

const (
	clientCount      = 3
	callersPerClient = 3
	thinkTime        = 10 * time.Millisecond
	// callsPerPhase is how many calls of each client must succeed before a fault, and again after it.
	callsPerPhase = 40
)

// lab runs the servers and the clients.
type lab struct {
	t       *testing.T
	servers *natstest.Cluster
	bug     bug
	random  *rand.Rand
	began   time.Time
	round   int

	lastID    atomic.Int64
	successes [clientCount]atomic.Int64
	waiting   sync.Map // a channel for the response, by the ID of the request

	mu      sync.Mutex // It keeps requests away from a client that is being replaced.
	clients [clientCount]*natstest.Child
}

func newLab(t *testing.T, servers int, planted bug) *lab {
	t.Helper()
	t.Logf("-seed %d", natstest.Seed())
	l := &lab{t: t, bug: planted, random: rand.New(rand.NewPCG(natstest.Seed(), 0)), began: time.Now()}
	if servers == 1 {
		l.servers = &natstest.Cluster{Servers: []*natstest.Server{natstest.Start(t)}}
	} else {
		l.servers = natstest.StartPartitionable(t, servers)
	}

	for n := range l.clients {
		l.clients[n] = l.startClient(n)
	}
	return l
}

// startClient spreads the clients over the servers, so that a server that is cut off has one.
func (l *lab) startClient(n int) *natstest.Child {
	server := l.servers.Servers[n%len(l.servers.Servers)]
	child := natstest.SpawnJSON(l.t, natstest.Role(clientSpec{server.URL(), l.bug}), func(r response) {
		if reply, ok := l.waiting.LoadAndDelete(r.ID); ok {
			reply.(chan response) <- r
		}
	})
	child.Await("ready")
	return child
}

// playRound returns the history of new keys before, during and after a fault.
func (l *lab) playRound(injectFault func()) []call {
	l.round++
	ctx, stop := context.WithCancel(l.t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()

	histories := make([][]call, clientCount*callersPerClient)
	for caller := range histories {
		random := rand.New(rand.NewPCG(l.random.Uint64(), 0))
		callers.Go(func() {
			for ctx.Err() == nil {
				histories[caller] = append(histories[caller], l.makeCall(caller, random))
				time.Sleep(time.Duration(random.Int64N(int64(2 * thinkTime)))) // This bounds the size of the history.
			}
		})
	}

	l.awaitProgress()
	injectFault()
	l.awaitProgress()

	stop()
	callers.Wait()
	return slices.Concat(histories...)
}

func (l *lab) awaitProgress() {
	for n := range l.successes {
		l.successes[n].Store(0)
	}
	for n := range l.successes {
		natstest.Eventually(l.t, "each client makes progress", func() bool { return l.successes[n].Load() >= callsPerPhase })
	}
}

func (l *lab) makeCall(caller int, random *rand.Rand) call {
	c := call{caller: caller, request: chooseRequest(random, int(l.lastID.Add(1)))}
	c.request.Round = l.round
	line, _ := json.Marshal(c.request) // This type cannot fail to encode.
	reply := make(chan response, 1)
	l.waiting.Store(c.request.ID, reply)

	l.mu.Lock()
	child := l.clients[caller%clientCount]
	c.begin = int64(time.Since(l.began))
	child.Send(string(line))
	l.mu.Unlock()

	select {
	case c.response = <-reply:
	case <-child.Done():
		c.response.Outcome = unknown
	}
	c.end = int64(time.Since(l.began))

	if c.response.Outcome == succeeded {
		l.successes[caller%clientCount].Add(1)
	}
	return c
}
