package read

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
)

// The stream leader returns a message as JSON with a base64 body, which is a third larger than the message. Servers
// deliver such a reply to their clients even if it exceeds max_payload, but a leaf node that receives one closes its
// connection to the hub, for all its clients. A direct get returns the message as it is, so nodes that may be behind a
// leaf node read large messages that way.

// envelopeBytes is a generous bound for the JSON around a message in the leader's reply.
const envelopeBytes = 1024

// MayCrossLeafNode reports whether JetStream replies may reach nc through a leaf node. Clients cannot see the topology,
// but a server that uses the JetStream of its hub has either no JetStream or a domain of its own.
func MayCrossLeafNode(nc *nats.Conn) bool {
	hasJetStream, _ := nc.ConnectedServerJetStream()
	return !hasJetStream || nc.ConnectedDomain() != ""
}

// shapePeriod is how long a reader relies on what it knows of the replicas and the history of a stream.
const shapePeriod = 5 * time.Second

// maxPinnedReads is how often the replicas are asked before the leader gets the query itself.
const maxPinnedReads = 2

// getAcrossLeafNode is requestMessage, except that it takes a message from a replica if the leader's reply would be too
// large. Repeating the query to the leader could return a larger message that was stored in between, so wherever that
// settles the query, the leader is asked only for the sequence that the replica has returned, or for the stream's state.
func (r reader) getAcrossLeafNode(ctx context.Context, q Query) (Message, bool, error) {
	for range maxPinnedReads {
		found, err := r.askUsableReplicas(ctx, q)
		if err != nil && !isUnusable(err) {
			return Message{}, false, err
		}
		if err != nil {
			break
		}
		if len(found[0]) == 0 {
			if absent, err := r.isProvablyAbsent(ctx, q); absent || err != nil {
				return Message{}, false, err
			}
			continue // The message may just have been stored.
		}
		m := found[0][0]
		removeServerHeaders(m.Header)
		shape, err := r.learnShape(ctx)
		switch {
		case err != nil:
			return Message{}, false, err
		case shape.oneReplica: // The replica is the leader.
			return m, true, nil
		case !FitsLeaderReply(r.nc, (&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}).Size()):
			return r.followSuccessors(ctx, q, m)
		case q.LastBySubj != "" && !shape.onePerSubject:
			return r.requestMessage(ctx, q)
		}
		if m, ok, err := r.requestMessage(ctx, Query{Seq: m.Seq}); ok || err != nil {
			return m, ok, err
		}
	}
	return r.requestMessage(ctx, q)
}

// isProvablyAbsent reports whether the state of the stream shows that no message matches q.
func (r reader) isProvablyAbsent(ctx context.Context, q Query) (bool, error) {
	js, err := jetstream.New(r.nc)
	if err != nil {
		return false, err
	}
	var opts []jetstream.StreamInfoOpt
	if q.LastBySubj != "" {
		opts = append(opts, jetstream.WithSubjectFilter(q.LastBySubj))
	}
	info, err := requestInfo(ctx, js, r.stream, opts)
	if err != nil {
		return false, err
	}
	return info.State.Msgs == 0 || info.State.LastSeq < q.Seq || q.LastBySubj != "" && len(info.State.Subjects) == 0, nil
}

// learnShape returns an streamFacts in which oneReplica and onePerSubject are current.
func (r reader) learnShape(ctx context.Context) (streamFacts, error) {
	if o := r.facts(); time.Now().Before(o.shapeUntil) {
		return o, nil
	}
	info, err := r.peekInfo(ctx)
	if err != nil {
		return streamFacts{}, err
	}
	r.updateFacts(func(o *streamFacts) {
		o.shapeUntil = time.Now().Add(shapePeriod)
		o.oneReplica = info.Config.Replicas <= 1
		o.onePerSubject = info.Config.MaxMsgsPerSubject == 1
	})
	return r.facts(), nil
}

// followSuccessors returns the answer to q, given a replica's answer m that is too large to ask the leader for. The leader
// is still asked whether the last message of a subject has a successor.
func (r reader) followSuccessors(ctx context.Context, q Query, m Message) (Message, bool, error) {
	for q.LastBySubj != "" {
		next, found, err := r.getAcrossLeafNode(ctx, Query{Seq: m.Seq + 1, NextBySubj: q.LastBySubj})
		if err != nil {
			return Message{}, false, err
		}
		if !found {
			break
		}
		m = next
	}
	return m, true, nil
}

// CheckLargeRead fails if a message that does not fit the leader's reply could be read only by disconnecting a leaf node.
func CheckLargeRead(ctx context.Context, nc *nats.Conn, stream string, seq uint64) error {
	if !MayCrossLeafNode(nc) {
		return nil
	}
	r := readerOf(nc, stream)
	_, err := r.askUsableReplicas(ctx, Query{Seq: seq})
	if isUnusable(err) && time.Now().Before(r.facts().disabledUntil) {
		return fmt.Errorf("%w: message %d of %s is too large to cross a leaf node without direct gets: "+
			"run `nats stream edit %s --allow-direct`", natsio.ErrDiffers, seq, stream, stream)
	}
	return nil
}

// FitsLeaderReply reports whether the reply in which the leader returns a message of a size can cross a leaf node.
func FitsLeaderReply(nc *nats.Conn, size int) bool {
	return int64(size/3*4+envelopeBytes) <= nc.MaxPayload()
}

// removeServerHeaders removes the values that the server appends to the headers of a direct get.
func removeServerHeaders(h nats.Header) {
	for _, name := range []string{jetstream.StreamHeader, jetstream.SubjectHeader, jetstream.SequenceHeader, jetstream.TimeStampHeaer} {
		if values := h[name]; len(values) > 1 {
			h[name] = values[:len(values)-1]
		} else {
			delete(h, name)
		}
	}
}
