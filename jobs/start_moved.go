package jobs

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

// A node that returns or forwards a message replaces it with a copy, and a copy in the same stream needs another
// deduplication ID. A server that restarts remembers only the IDs of the messages that it still has. It would therefore accept
// a repeat of the original, and the job would get a second message with its own count of attempts.

// minRestartTime is less than it takes to move a message and then restart a server. Concurrent starts stay below it.
const minRestartTime = time.Second

// knownServer says since when this node has known the process of its NATS server.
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
	if s.measureUptime(ctx, s.names().StreamOf(subject)) >= age {
		return false
	}

	found, _ := s.searchFirstMessage(ctx, j, input)
	return found
}

// searchTimeout leaves most of the caller's time to the send that may follow.
func searchTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(natsio.RequestTimeout, time.Until(deadline)/4)
	}
	return natsio.RequestTimeout
}

// measureUptime returns for how long the same process is known to have led a stream, or 0 if that is unknown.
func (s *store) measureUptime(ctx context.Context, stream string) time.Duration {
	if read.IsSingleServer(s.node.Conn()) {
		return time.Since(s.noteServer().since)
	}

	js, _ := jetstream.New(s.node.Conn()) // This fails only for an invalid option.
	info, err := read.CurrentInfo(ctx, js, stream)
	if err != nil || info.Cluster == nil || info.Cluster.LeaderSince == nil {
		return 0
	}
	return info.TimeStamp.Sub(*info.Cluster.LeaderSince)
}

// noteServer returns the server of the connection, which has a new ID after each restart.
func (s *store) noteServer() *knownServer {
	id := s.node.Conn().ConnectedServerId()
	known := s.server.Load()
	if known == nil || known.id != id {
		known = &knownServer{id: id, since: time.Now()}
		s.server.Store(known)
	}
	return known
}
