package jobs

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
)

// A node that returns or forwards a message replaces it with a copy, and a copy in the same stream needs another
// deduplication ID. A server that restarts remembers only the IDs of the messages that it still has. It would therefore accept
// a repeat of the original, and the job would get a second message with its own count of attempts.

// minRestartTime is less than it takes to move a message and then restart a server. Concurrent starts stay below it.
const minRestartTime = time.Second

// knownServer says when the process of this node's NATS server has started, or has the zero time if that is unknown.
type knownServer struct {
	id    string
	since time.Time
}

// hasForgottenMessage reports whether a job has a first message that NATS may no longer recognize. In doubt, it reports
// false, because a second message does less harm than none.
func (s *store) hasForgottenMessage(ctx context.Context, j *record, input jobrecord.Input) bool {
	age := max(s.since(j.Changed), s.now().Sub(fromMillis(j.Created)))
	if j.Key != "" || age < minRestartTime { // A message with a key is never moved.
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, searchTimeout(ctx))
	defer cancel()

	subject := s.names().DestinationSubject(input.Route.To.Destination(j.Kind))
	stream := s.names().StreamOf(subject)
	if !access.Allows(ctx, s.node.Conn(), access.GetMessage(stream)) {
		return false
	}
	if s.measureUptime(ctx, stream) >= age || !s.mayHavePurged(ctx, stream, subject, j) {
		return false
	}

	found, _ := s.searchFirstMessage(ctx, j, input)
	return found
}

// mayHavePurged reports whether the original message of a job may have left its queue, which is purged from its head. That
// spares most of a backlog the search, which reads hundreds of messages.
func (s *store) mayHavePurged(ctx context.Context, stream, subject string, j *record) bool {
	head, ok, err := read.Get(ctx, s.node.Conn(), stream, read.Query{Seq: 1, NextBySubj: subject})
	if err != nil {
		return false
	}
	return !ok || !head.Time.Before(fromMillis(j.Created))
}

// searchTimeout leaves most of the caller's time to the send that may follow.
func searchTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(natsio.RequestTimeout, time.Until(deadline)/4)
	}
	return natsio.RequestTimeout
}

// measureUptime returns for how long the same process has led a stream, or 0 if NATS does not answer. If the stream has no
// replicas, it goes by the server of the connection.
func (s *store) measureUptime(ctx context.Context, stream string) time.Duration {
	if !read.IsSingleServer(s.node.Conn()) {
		js, _ := jetstream.New(s.node.Conn()) // This fails only for an invalid option.
		info, err := read.CurrentInfo(ctx, js, stream)
		if err != nil {
			return 0
		}
		if info.Cluster != nil && info.Cluster.LeaderSince != nil {
			return info.TimeStamp.Sub(*info.Cluster.LeaderSince)
		}
	}
	return time.Since(s.noteServer().since)
}

// noteServer returns the server of the connection, which has a new ID after each restart. NATS does not reveal its uptime,
// so the first server counts as old unless it has started with this process. A short-lived program would otherwise search
// the queue for each job that it starts again.
func (s *store) noteServer() *knownServer {
	nc := s.node.Conn()
	id := nc.ConnectedServerId()
	known := s.server.Load()
	if known != nil && known.id == id {
		return known
	}

	current := &knownServer{id: id}
	if known != nil || nc.Opts.InProcessServer != nil {
		current.since = time.Now()
	}
	s.server.Store(current)
	return current
}
