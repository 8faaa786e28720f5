//go:build unix

package kvregistry_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
)

var soakFor = flag.Duration("soak", 5*time.Second, "how long TestSoak lets faults happen")

// Connections break, NATS servers stop and die, and other nodes crash and come back. No node
// that is alive is ever lost for another one, and all views are true at the end.
//
//	go test ./kvregistry -run Soak -v -soak 5m     VERBOSE=1 prints the log
func TestSoak(t *testing.T) {
	t.Parallel()
	t.Run("1 server", func(t *testing.T) { t.Parallel(); soak(t, []*natstest.Server{natstest.Start(t)}) })
	t.Run("3 servers", func(t *testing.T) { t.Parallel(); soak(t, natstest.StartCluster(t, 3).Servers) })
}

func soak(t *testing.T, servers []*natstest.Server) {
	var (
		all     []node
		proxies []*natstest.Proxy
		urls    []string
		wg      sync.WaitGroup
		lost    atomic.Int32 // connections
	)
	for _, s := range servers {
		urls = append(urls, s.URL())
	}
	for i := range 8 {
		first := i % len(servers)
		p := natstest.NewProxy(t, urls[first])
		proxies = append(proxies, p)
		around := append([]string{p.URL()}, append(urls[first+1:len(urls):len(urls)], urls[:first]...)...)
		n := newNode(t, natstest.Dial(t, strings.Join(around, ","), nats.DontRandomize(), nats.Timeout(500*time.Millisecond),
			nats.PingInterval(2*time.Second), nats.MaxPingsOutstanding(2)), kvregistry.Config{Node: fmt.Sprint("n", i)})
		if err := n.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
		all = append(all, n)
	}
	await(t, "all see all", allTrue(all))
	watch(t, all)
	end := time.Now().Add(*soakFor)
	random := func(limit time.Duration) { pause(rand.N(limit)) }
	wg.Go(func() { // connections
		for i := 0; time.Now().Before(end); {
			random(time.Second)
			// A second fault during its reconnect, which lasts as long as its server is stopped, would cut a node off for
			// longer than its grace period.
			i = (i + 1 + rand.IntN(len(proxies)-1)) % len(proxies)
			if !all[i].nc.IsConnected() {
				continue
			}
			p := proxies[i]
			p.Hold()
			random(500 * time.Millisecond)
			p.Drop()
			p.Release()
			lost.Add(1)
		}
	})
	wg.Go(func() { // servers
		stopped, killed := 0, 0
		for time.Now().Before(end) {
			pause(2*time.Second + rand.N(5*time.Second))
			s := servers[rand.IntN(len(servers))]
			if rand.IntN(2) == 0 {
				s.Pause()
				random(7 * time.Second)
				s.Resume()
				stopped++
			} else {
				s.Kill()
				random(7 * time.Second)
				s.Restart(t)
				killed++
			}
		}
		t.Logf("servers were stopped %d times and killed %d times", stopped, killed)
	})
	var crashes, slowest atomic.Int64
	for i := range 2 { // other nodes
		wg.Go(func() {
			id := fmt.Sprint("p", i)
			for time.Now().Before(end) {
				p := startNode(t, strings.Join(urls, ","), id)
				await(t, "all see "+id, allSee(all, id, "online"))
				random(3 * time.Second)
				p.signal(syscall.SIGSTOP)
				random(1500 * time.Millisecond)
				p.signal(syscall.SIGCONT)
				random(time.Second)
				p.kill()
				took := await(t, "all see the crash of "+id, allSee(all, id, "crashed", "hung"))
				slowest.Store(max(slowest.Load(), int64(took)))
				crashes.Add(1)
			}
		})
	}
	wg.Wait()
	t.Log("all views are true after", await(t, "all see all", allTrue(all)))
	t.Logf("%d connections lost; %d crashes, the slowest was seen by all after %v", lost.Load(), crashes.Load(), time.Duration(slowest.Load()))
}
