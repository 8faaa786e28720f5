package embedded

import (
	"context"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

// delayRoutes puts a proxy in front of the cluster port of each machine, which delays the traffic in both directions.
// Call it before start. It needs the address 127.0.0.2, which Linux has by default.
//
// The servers move to 127.0.0.2, and the proxies take their ports on 127.0.0.1. Other ports would not do: a server also
// dials the peers that it learns of by gossip, at the source address of their connections and their own port.
func (t *trio) delayRoutes(ctx context.Context, delay time.Duration) (stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	stop = func() {
		cancel()
		wg.Wait()
	}
	for _, m := range t.machines {
		listener, err := net.Listen("tcp", m.cfg.Cluster.Addr)
		if err != nil {
			stop()
			return nil, err
		}
		target := strings.Replace(m.cfg.Cluster.Addr, "127.0.0.1", "127.0.0.2", 1)
		m.cfg.Cluster.Addr = target
		wg.Go(func() { bench.ServeDelayed(ctx, listener, target, delay) })
	}
	return stop, nil
}
