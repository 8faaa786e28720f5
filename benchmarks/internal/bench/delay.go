package bench

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"
)

// ServeDelayed connects the clients of a listener to target, and delays their traffic in each direction. When ctx is done,
// it closes the listener and all connections, and returns.
func ServeDelayed(ctx context.Context, listener net.Listener, target string, delay time.Duration) {
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		wg.Go(func() { proxyDelayed(ctx, client, target, delay) })
	}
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
		select {
		case <-time.After(time.Until(c.due)):
			_, _ = dst.Write(c.data) // If dst is broken, the opposite direction closes src.
		case <-ctx.Done():
		}
	}
}
