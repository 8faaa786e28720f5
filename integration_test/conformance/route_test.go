package conformance

import (
	"bytes"
	"net"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// slowRoute leads to the server with a delay in each direction.
type slowRoute struct {
	server *natstest.Mem
	delay  time.Duration
	// missesFetches makes every third pull request of 2 ms expire before the server looks at the queue, as it does when
	// the CPU is busy. In fake time, a server is never late by itself.
	missesFetches bool
	fetches       atomic.Int32
	reads         atomic.Int32 // of single messages by their sequence
}

var directGet = regexp.MustCompile(`DIRECT\.GET\.\w+ \S+ \d+\r\n\{"seq":\d+\}`)

// delayWorkers gives the workers that start from now on a slowRoute.
func (l *lab) delayWorkers(delay time.Duration) *slowRoute {
	l.client()
	l.t.Cleanup(func() { pass(5 * time.Second) }) // The stopped workers still have requests under way.
	r := &slowRoute{server: l.server, delay: delay}
	l.route = r
	return r
}

func (r *slowRoute) InProcessConn() (net.Conn, error) {
	server, err := r.server.Server.InProcessConn()
	if err != nil {
		return nil, err
	}
	client, near := net.Pipe()
	go r.forward(near, server)
	go r.forward(server, near)
	return client, nil
}

func (r *slowRoute) forward(from, to net.Conn) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1<<12)
	defer close(chunks)
	go func() {
		defer to.Close()
		for c := range chunks {
			pass(time.Until(c.due))
			_, _ = to.Write(c.data) // After an error, the other direction ends the connection.
		}
	}()
	for buffer := make([]byte, 64<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		r.reads.Add(int32(len(directGet.FindAll(buffer[:n], -1))))
		chunks <- chunk{r.rewrite(bytes.Clone(buffer[:n])), time.Now().Add(r.delay)}
	}
}

func (r *slowRoute) rewrite(data []byte) []byte {
	fetch, missed := []byte(`"expires":2000000,`), []byte(`"expires":-200000,`)
	if r.missesFetches && bytes.Contains(data, fetch) && r.fetches.Add(1)%3 == 0 {
		return bytes.ReplaceAll(data, fetch, missed)
	}
	return data
}
