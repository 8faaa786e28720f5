// Package snapshot transfers the snapshot of one stream from and to a NATS server, and reads and writes its format.
package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

const (
	chunkTimeout    = 30 * time.Second // A transfer that is idle for this long has stalled.
	electionTimeout = 10 * time.Second
)

// ErrUnanswered means that a request may have taken effect although its repetition has failed.
var ErrUnanswered = errors.New("an earlier request got no response")

var errSnapshotStalled = errors.New("the server has stopped sending: try again")

// Info describes a stream at the start of its snapshot.
type Info struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
}

// chunkSize returns the bytes of a snapshot per message.
func chunkSize(nc *nats.Conn) int { return min(128<<10, natsio.MaxRecordBytes(nc)) }

// Receive requests a snapshot of a stream and copies its data to w. The snapshot is not atomic: it ends at the last
// sequence in info, and omits the messages that are removed or replaced before the server gets to them.
func Receive(ctx context.Context, nc *nats.Conn, name string, w io.Writer) (info Info, err error) {
	sub, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return info, err
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := request(ctx, nc, natsio.RequestTimeout, "$JS.API.STREAM.SNAPSHOT."+name,
		map[string]any{"deliver_subject": sub.Subject, "chunk_size": chunkSize(nc)}, &info); err != nil {
		return info, err
	}
	for {
		limited, cancel := context.WithTimeoutCause(ctx, chunkTimeout, errSnapshotStalled)
		msg, err := sub.NextMsgWithContext(limited)
		cause := context.Cause(limited)
		cancel()
		if err != nil {
			return info, cmp.Or(cause, err)
		}
		if len(msg.Data) == 0 { // An empty message ends the snapshot and carries its status.
			if status := msg.Header.Get("Status"); status != "" && status != "204" {
				return info, fmt.Errorf("the server aborted the snapshot: %s %s", status, msg.Header.Get("Description"))
			}
			return info, nil
		}
		if _, err := w.Write(msg.Data); err != nil {
			return info, err
		}
		if msg.Reply != "" {
			if err := nc.Publish(msg.Reply, nil); err != nil {
				return info, err
			}
		}
	}
}

// request makes one request to the JetStream API. Both question and answer may be nil.
func request(ctx context.Context, nc *nats.Conn, timeout time.Duration, subject string, question, answer any) (err error) {
	var body []byte
	if question != nil {
		if body, err = json.Marshal(question); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return explainTimeout(ctx, nc, subject, natsio.RequestAPI(limited, nc, subject, body, answer))
}

// requestWithRetry repeats a request for as long as a leader election can take. The error also wraps ErrUnanswered if an
// earlier attempt has timed out.
func requestWithRetry(ctx context.Context, nc *nats.Conn, timeout time.Duration, subject string, question, answer any) error {
	hasTimedOut := false
	for end := time.Now().Add(electionTimeout + timeout - natsio.RequestTimeout); ; {
		err := request(ctx, nc, timeout, subject, question, answer)
		if err == nil {
			return nil
		}
		if natsio.IsPermanent(err) || time.Now().After(end) || !natsio.Sleep(ctx, natsio.RetryDelay) {
			if hasTimedOut {
				return fmt.Errorf("%w (%w)", err, ErrUnanswered)
			}
			return err
		}
		hasTimedOut = hasTimedOut || errors.Is(err, context.DeadlineExceeded)
	}
}

// explainTimeout names the cause of a request's own timeout. It leaves the error of ctx as it is.
func explainTimeout(ctx context.Context, nc *nats.Conn, subject string, err error) error {
	if ctx.Err() != nil {
		return err
	}
	return access.ExplainTimeout(nc, err, subject)
}
