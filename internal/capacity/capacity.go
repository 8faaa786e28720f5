// Package capacity reports how full the streams of a cluster are, and estimates when they will be full. The dashboard and
// both kinds of metrics use it, so that they agree.
package capacity

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/jobspace"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// readTimeout is short, so that a stream without a leader does not delay the report about the others.
const readTimeout = time.Second

// Stream describes a stream that rejects new messages when it is full.
type Stream struct {
	Name     string    // the short name, such as "work"
	NATSName string    // the name on the server
	Bytes    int64     // the size of its messages
	Usable   int64     // the size from which it rejects new messages
	MaxBytes int64     // the configured limit
	Oldest   time.Time // when its first message was stored
	Newest   time.Time // when its last message was stored
}

// Report is the state of a cluster's storage. It omits whatever could not be read.
type Report struct {
	// Streams lists the streams in the order of the layout, followed by the state stores.
	Streams []Stream
	// JobRetention is zero if the cluster has no jobs.
	JobRetention jobspace.Retention
}

// Usable returns the size from which a stream rejects new messages. It is not positive if the stream has no limit, or
// makes space by removing its oldest messages. stream is empty for a state store.
func Usable(stream wire.Stream, discardsNew bool, maxBytes int64, metadata map[string]string) int64 {
	switch {
	case stream == wire.Later, stream == wire.Waits: // The other half is for the messages that become due.
		return maxBytes / 2
	case !discardsNew:
		return 0
	case stream == wire.Jobs:
		return jobspace.Limit(maxBytes, metadata)
	}
	return maxBytes
}

// Monitor reads the storage of one cluster. It is safe for concurrent use.
type Monitor struct {
	nc      *nats.Conn
	cluster wire.Cluster
	jobs    *jobspace.Space
	access  streams.Access
}

// NewMonitor returns a Monitor. It makes no request.
func NewMonitor(nc *nats.Conn, cluster string) *Monitor {
	c := wire.Cluster(cluster)
	return &Monitor{nc: nc, cluster: c, jobs: jobspace.New(jobspace.Config{NC: nc, Cluster: c})}
}

// Read returns the current state.
func (m *Monitor) Read(ctx context.Context) (r Report) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var names []string
	for l := range wire.Layout() {
		names = append(names, m.cluster.Stream(l.Stream))
	}
	names = append(names, streams.StateStreams(ctx, m.nc, m.cluster)...)
	r.Streams = make([]Stream, len(names))
	var reading sync.WaitGroup
	for i, name := range names {
		reading.Go(func() { r.Streams[i] = m.readStream(ctx, name) })
	}
	r.JobRetention, _ = m.jobs.ReadRetention(ctx) // A figure that is missing does not look healthy.
	reading.Wait()
	r.Streams = slices.DeleteFunc(r.Streams, func(s Stream) bool { return s.Usable <= 0 })
	return r
}

func (m *Monitor) readStream(ctx context.Context, name string) Stream {
	js, err := jetstream.New(m.nc)
	if err != nil || !m.access.Allows(ctx, m.nc, "$JS.API.STREAM.INFO."+name) {
		return Stream{}
	}
	info, err := streams.CurrentInfo(ctx, js, name)
	if err != nil {
		return Stream{}
	}
	named, _ := m.cluster.LookupStream(name)
	_, layout, _ := wire.ParseStream(name)
	c, state := info.Config, info.State
	return Stream{
		Name: named.Short, NATSName: name, Bytes: int64(state.Bytes), MaxBytes: c.MaxBytes,
		Usable: Usable(layout.Stream, c.Discard == jetstream.DiscardNew, c.MaxBytes, c.Metadata),
		Oldest: state.FirstTime, Newest: state.LastTime,
	}
}
