package embedded

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync"
	"time"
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
		context.AfterFunc(ctx, func() { _ = listener.Close() })
		target := strings.Replace(m.cfg.Cluster.Addr, "127.0.0.1", "127.0.0.2", 1)
		m.cfg.Cluster.Addr = target
		wg.Go(func() {
			for {
				client, err := listener.Accept()
				if err != nil {
					return
				}
				wg.Go(func() { proxyDelayed(ctx, client, target, delay) })
			}
		})
	}
	return stop, nil
}

// proxyDelayed connects client to target until either closes its connection or ctx is done.
func proxyDelayed(ctx context.Context, client net.Conn, target string, delay time.Duration) {
	defer client.Close()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	server, err := dialer.DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _, _ = client.Close(), server.Close() })()
	var wg sync.WaitGroup
	wg.Go(func() { copyDelayed(ctx, server, client, delay) })
	copyDelayed(ctx, client, server, delay)
	wg.Wait()
}

// copyDelayed writes each chunk to dst a delay after it was read from src, and closes dst after the last one.
func copyDelayed(ctx context.Context, dst, src net.Conn, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 4096)
	go func() {
		defer close(chunks)
		for buf := make([]byte, 32<<10); ; {
			n, err := src.Read(buf)
			chunks <- chunk{bytes.Clone(buf[:n]), time.Now().Add(delay)}
			if err != nil {
				return
			}
		}
	}()
	defer dst.Close()
	for c := range chunks {
		if pause(ctx, time.Until(c.due)) == nil {
			_, _ = dst.Write(c.data) // If dst is broken, the opposite direction closes src.
		}
	}
}
