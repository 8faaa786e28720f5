package read

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// All reads of stored messages go through this package, because an answer of NATS proves less than it seems to:
//
//   - A direct get goes to one random member of a queue group. That may be a replica that lags or has lost its leader,
//     a mirror that holds only some subjects, or a machine that is dead. See direct.go and stale.go.
//   - A request to the leader may be answered by one that its peers have already replaced. See quorum.go and rival.go.
//   - "Stream not found" and "no responders" have other causes too. See exists.go.
//   - A search by time may pass over messages. See search.go.
//   - "No message found" is also the answer to an error of the server's store. See absence.go.
//
// A message that a read returns was therefore stored in the stream that was asked, and nothing that matches the query
// precedes it. It may have been replaced or removed since. That there is no message, or no later one, is confirmed, or
// the read fails. Only the functions whose names begin with Peek return an unconfirmed absence, for callers that
// conclude nothing from it.

// Message is a message read from a stream.
type Message struct {
	Subject string
	Seq     uint64
	Before  uint64 // The preceding sequence: within a Page, or on the same subject if republished.
	Time    time.Time
	Header  nats.Header // Nil if the headers cannot be parsed.
	Data    []byte

	direct    bool // The server has added its headers to those of the sender.
	uncounted bool // The leader has supplied the message in place of a page, and does not count what follows.
}

// Pending returns how many more messages matched the [Page] request that has returned m, at the replica that served it.
// It returns 1 if that is unknown. Use [Count] for a number that is reported.
func (m Message) Pending() int {
	if m.uncounted {
		return 1
	}
	n, _ := strconv.Atoi(serverHeader(m.Header, wire.HeaderNumPending))
	return n
}

// IsCounted reports whether Pending is known.
func (m Message) IsCounted() bool { return !m.uncounted }

// StoredHeader returns the headers of a message from [Page] without those that the server has added for the transfer.
func (m Message) StoredHeader() nats.Header {
	added := []string{jetstream.StreamHeader, jetstream.SubjectHeader, jetstream.SequenceHeader, jetstream.TimeStampHeaer}
	switch {
	case !m.direct:
		return m.Header
	case !m.uncounted:
		added = append(added, wire.HeaderNumPending, jetstream.LastSequenceHeader)
	}
	h := maps.Clone(m.Header)
	for _, name := range added {
		if values := h[name]; len(values) > 1 {
			h[name] = values[:len(values)-1]
		} else {
			delete(h, name)
		}
	}
	return h
}

// Query selects the messages to read. Its fields are those of the JetStream API.
type Query struct {
	Seq        uint64     `json:"seq,omitempty"`          // The first sequence to read.
	StartTime  *time.Time `json:"start_time,omitempty"`   // Alternative to Seq; requires NextBySubj.
	NextBySubj string     `json:"next_by_subj,omitempty"` // Only messages with this subject.
	LastBySubj string     `json:"last_by_subj,omitempty"` // The last message with this subject.
	MultiLast  []string   `json:"multi_last,omitempty"`   // The last message of each of these subjects; see PeekPage.
	Batch      int        `json:"batch,omitempty"`        // The maximum number of messages.
	MaxBytes   int        `json:"max_bytes,omitempty"`    // The maximum total size.
}

// Get reads one message from the stream leader, waiting at most RequestTimeout for each reply. It returns false if there is
// no such message. That answer is confirmed, and so is the last message of a subject: without a quorum, Get fails.
func Get(ctx context.Context, nc *nats.Conn, stream string, q Query) (m Message, ok bool, err error) {
	ctx, cancel := natsio.WithIdleTimeout(ctx)
	defer cancel()
	return GetLarge(ctx, nc, stream, q)
}

// GetLarge is like Get, but only ctx limits how long the transfer takes.
func GetLarge(ctx context.Context, nc *nats.Conn, stream string, q Query) (m Message, ok bool, err error) {
	r := readerOf(nc, stream)
	if q.StartTime != nil {
		return findByTime(q, func(q Query) (Message, bool, error) { return r.getConfirmed(ctx, q) })
	}
	return r.getProven(ctx, q)
}

// Peek is like Get, but takes the word of whichever server believes that it leads the stream.
func Peek(ctx context.Context, nc *nats.Conn, stream string, q Query) (m Message, ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	return readerOf(nc, stream).askLeader(ctx, q)
}

// getConfirmed asks the leader, and believes the answer if it proves itself or if no rival can have sent it.
func (r reader) getConfirmed(ctx context.Context, q Query) (m Message, ok bool, err error) {
	for {
		if r.currentLease().isContested {
			return r.getBesideRival(ctx, q)
		}
		w := r.newWitness()
		if q.LastBySubj != "" {
			w.Prepare(ctx)
		}
		m, ok, err = r.askLeader(ctx, q)
		if err != nil || provesItself(q, ok) {
			w.Close()
			return m, ok, err
		}
		isSole, err := w.vouchUntil(ctx, w.since)
		w.Close()
		if err != nil {
			return Message{}, false, err
		}
		if isSole {
			return m, ok, nil
		}
	}
}

// provesItself reports whether an answer holds whichever replica has given it. One that has a message has also received all
// earlier ones, but knows nothing about later ones.
func provesItself(q Query, isFound bool) bool { return isFound && q.LastBySubj == "" }

// HeaderOperation marks the tombstone of a key in a KV bucket.
const HeaderOperation = "KV-Operation"

// IsAbsent reports whether m means that a key has no value: m is missing, a tombstone, or the server's expiry marker.
func (m Message) IsAbsent() bool {
	return m.Seq == 0 || m.Header.Get(HeaderOperation) != "" || m.Header.Get(jetstream.MarkerReasonHeader) != ""
}

// errBehind means that the leader has not yet applied a message that another replica has.
var errBehind = errors.New("the leader of the stream is behind")

// ErrBeyondEnd means that a stream without replicas ends before a sequence. If it has ever had that message, NATS has lost it.
var ErrBeyondEnd = fmt.Errorf("%w, and has no replicas", errBehind)

// Find returns the message with a sequence that is known to have been stored. It returns false if the message has been
// removed.
func Find(ctx context.Context, nc *nats.Conn, stream string, seq uint64) (m Message, ok bool, err error) {
	if m, ok = readerOf(nc, stream).findAtReplica(ctx, seq); ok {
		return m, true, nil
	}
	return FindAtLeader(ctx, nc, stream, seq)
}

// FindAtLeader is like Find, for a stream that need not allow direct gets.
func FindAtLeader(ctx context.Context, nc *nats.Conn, stream string, seq uint64) (m Message, ok bool, err error) {
	ctx, cancel := natsio.WithIdleTimeout(ctx)
	defer cancel()
	r := readerOf(nc, stream)
	if m, ok, err = r.askLeader(ctx, Query{Seq: seq}); ok || err != nil {
		return m, ok, err
	}
	// The leader may apply a message later than a follower, so its answer counts only once it has got that far.
	info, err := r.readInfo(ctx)
	if err != nil {
		return Message{}, false, err
	}
	if info.State.LastSeq >= seq {
		return r.getConfirmed(ctx, Query{Seq: seq})
	}

	cause := errBehind
	if info.Cluster == nil || len(info.Cluster.Replicas) == 0 {
		cause = ErrBeyondEnd
	}
	return Message{}, false, fmt.Errorf("read message %d of %s: %w", seq, stream, cause)
}

// DecodeDirect decodes a direct get reply or a republished message. The sequence is 0 for a status message or malformed
// headers.
func DecodeDirect(m *nats.Msg) Message {
	is := Message{Subject: serverHeader(m.Header, jetstream.SubjectHeader), Header: m.Header, Data: m.Data, direct: true}
	is.Seq, _ = strconv.ParseUint(serverHeader(m.Header, jetstream.SequenceHeader), 10, 64)
	is.Before, _ = strconv.ParseUint(serverHeader(m.Header, jetstream.LastSequenceHeader), 10, 64)
	is.Time, _ = time.Parse(time.RFC3339Nano, serverHeader(m.Header, jetstream.TimeStampHeaer))
	return is
}

// serverHeader returns the value that the server has set. It follows those of the sender, who may use the same names.
func serverHeader(h nats.Header, name string) string {
	if all := h[name]; len(all) > 0 {
		return all[len(all)-1]
	}
	return ""
}
