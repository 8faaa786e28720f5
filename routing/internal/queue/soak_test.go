package queue_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

var (
	soakFor     = flag.Duration("soak", 5*time.Second, "how long TestSoak kills nodes and NATS servers")
	soakServers = flag.Int("servers", 1, "NATS servers of TestSoak: 1 or 3")
)

// Nodes and NATS servers are killed under load. What was stored is handled or becomes a dead letter.
//
//	go test -run Soak -v ./routing/internal/queue -soak 5m -servers 3 -timeout 10m
func TestSoak(t *testing.T) {
	servers, url := []*natstest.Server{}, ""
	if *soakServers == 1 {
		servers = append(servers, natstest.Start(t))
		url = servers[0].URL()
	} else {
		c := natstest.StartCluster(t, *soakServers)
		servers, url = c.Servers, c.URL()
	}
	l := ledger{began: map[string]string{}, lost: map[string]time.Time{}, stored: map[string]bool{}, handled: map[string]int{}}
	q := open(t, url, config{Node: "sender"})
	end := time.Now().Add(*soakFor)
	moving, stop := context.WithCancel(t.Context()) // mailboxes of lost nodes
	var nodes, senders, movers sync.WaitGroup
	var names [4]atomic.Value // of the living nodes
	for i := range names {
		names[i].Store("")
		nodes.Go(func() {
			for n := 0; time.Now().Before(end); n++ {
				id := fmt.Sprintf("n%d-%d", i, n)
				p := startNode(t, url, id, 20*time.Millisecond)
				names[i].Store(id)
				read := make(chan struct{})
				go func() { l.read(p, id); close(read) }()
				time.Sleep(min(time.Duration(1000+rand.IntN(4000))*time.Millisecond, time.Until(end))) // Let the node work for a random time.
				if time.Now().After(end) {
					return // it handles the rest
				}
				p.kill()
				<-read
				time.Sleep(500 * time.Millisecond) // Simulate the time to detect a crash.
				l.mark(id)
				if err := q.Release(t.Context(), "k"); err != nil {
					t.Logf("release: %v", err) // the messages come again after the ack wait
				}
				movers.Go(func() {
					for moving.Err() == nil {
						_ = q.Transfer(moving, id, queue.Move)
					}
				})
			}
		})
	}
	nodes.Go(func() {
		for i := 0; time.Until(end) > 3*time.Second; i++ {
			time.Sleep(min(time.Duration(5**soakServers)*time.Second, *soakFor/3)) // An election takes up to 9 s.
			s := servers[i%len(servers)]
			s.Kill()
			time.Sleep(500 * time.Millisecond) // The server stays down for a moment.
			s.Restart(t)
		}
	})
	for i := range 16 {
		senders.Go(func() {
			for k := 0; time.Now().Before(end); k++ {
				id := fmt.Sprint(i, "-", k)
				if k%50 == 0 {
					id += "-bad"
				}
				to := msgstore.Any
				if name := names[i%4].Load().(string); k%10 == 0 && name != "" {
					to = msgstore.Node(name)
				}
				l.sent(t, id, q.Send(t.Context(), msgstore.Message{To: to, Kind: "k", ID: id}))
				time.Sleep(time.Duration(rand.IntN(20)) * time.Millisecond) // Pace the sender.
			}
		})
	}
	senders.Wait()
	nodes.Wait()
	l.compare(t, q)
	stop()
	movers.Wait()
}

// ledger records what was stored and what was handled.
type ledger struct {
	mu      sync.Mutex
	began   map[string]string    // the node that runs a message
	lost    map[string]time.Time // when the node was marked as dead that ran it
	moved   []time.Duration      // from then until another node ran it
	stored  map[string]bool
	handled map[string]int
	refused int
}

func (l *ledger) read(p *node, id string) {
	for line := range p.lines {
		what, message, _ := strings.Cut(line, " ")
		l.mu.Lock()
		if what == "ran" {
			l.handled[message]++
			delete(l.began, message)
		} else {
			if at, ok := l.lost[message]; ok {
				l.moved = append(l.moved, time.Since(at))
				delete(l.lost, message)
			}
			l.began[message] = id
		}
		l.mu.Unlock()
	}
}

// mark notes what a node ran that is marked as dead.
func (l *ledger) mark(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, n := range l.began {
		if n == node && !strings.Contains(id, "bad") {
			l.lost[id] = time.Now()
		}
	}
}

func (l *ledger) sent(t *testing.T, id string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil || errors.Is(err, outcome.ErrDuplicate) {
		l.stored[id] = true
		return
	}
	l.refused++
	t.Logf("%s: %v", id, err)
}

func (l *ledger) compare(t *testing.T, q *queue.Queue) {
	dead := map[string]bool{}
	missing := func() (ids []string) {
		for letter, err := range q.DeadLetters().List(t.Context(), "") {
			if err != nil {
				t.Log(err)
			}
			dead[letter.ID] = true
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		for id := range l.stored {
			if l.handled[id] == 0 && !dead[id] {
				ids = append(ids, id)
			}
		}
		return ids
	}
	for end := time.Now().Add(40 * time.Second); len(missing()) > 0 && time.Now().Before(end); {
		time.Sleep(200 * time.Millisecond) // Poll until the deadline.
	}
	if ids := missing(); len(ids) > 0 {
		natstest.Violationf(t, "%d were stored and not handled, such as %v", len(ids), ids[:min(len(ids), 10)])
		logRemains(t, q, ids)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	twice := 0
	for _, n := range l.handled {
		if n > 1 {
			twice++
		}
	}
	t.Logf("%d stored, %d refused, %d handled, %d of them twice, %d dead letters", len(l.stored), l.refused, len(l.handled), twice, len(dead))
	if slices.Sort(l.moved); len(l.moved) > 0 {
		t.Logf("%d messages of lost nodes ran elsewhere after a median of %v, %v at most", len(l.moved), l.moved[len(l.moved)/2], l.moved[len(l.moved)-1])
	}
}

// logRemains tells a lost message from one that is stuck in the work queue.
func logRemains(t *testing.T, q *queue.Queue, ids []string) {
	stream := q.Stream(msgstore.Work)
	for m, err := range read.All(t.Context(), q.NC, stream, read.Query{Seq: 1, NextBySubj: ">"}) {
		if err != nil || slices.Contains(ids, m.Header.Get(wire.HeaderID)) {
			t.Logf("sequence %d of %v: %v, %v", m.Seq, m.Time, m.Header, err)
		}
	}
	info, err := read.Consumer(t.Context(), q.JS, stream, "w:k")
	t.Logf("consumer: %+v, %v", info, err)
}
