// Package snapshot transfers the snapshot of one stream from and to a NATS server, and reads and writes its format.
package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/provision"
)

const (
	chunkTimeout    = 30 * time.Second // A transfer that is idle for this long has stalled.
	electionTimeout = 10 * time.Second

	codeExists = 10130 // JetStream error code: the stream to restore already exists
)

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

// Restore creates a stream from its snapshot. On a standalone server, the stream gets one replica.
func Restore(ctx context.Context, nc *nats.Conn, info Info, data io.Reader) error {
	name, config, err := adaptConfig(nc, info)
	if err != nil {
		return err
	}
	if info.Config, err = json.Marshal(config); err != nil {
		return err
	}
	var started struct {
		Deliver string `json:"deliver_subject"`
	}
	// A cluster responds only once the new stream has a leader, and until then rejects a retry because the stream
	// exists. The first request therefore gets enough time for an election.
	if err := requestWithRetry(ctx, nc, electionTimeout, "$JS.API.STREAM.RESTORE."+name, info, &started); err != nil {
		return err
	}
	if err := sendSnapshot(ctx, nc, started.Deliver, data); err != nil {
		discardPartialStream(context.WithoutCancel(ctx), nc, name, started.Deliver, err)
		return err
	}
	return nil
}

// CreateEmpty is like Restore, but the stream gets no messages and begins at firstSeq. An existing stream is kept.
func CreateEmpty(ctx context.Context, nc *nats.Conn, info Info, firstSeq uint64) error {
	name, config, err := adaptConfig(nc, info)
	if err != nil {
		return err
	}
	config["first_seq"] = strconv.AppendUint(nil, firstSeq, 10)
	err = requestWithRetry(ctx, nc, electionTimeout, "$JS.API.STREAM.CREATE."+name, config, nil)
	if natsio.Code(err) == jetstream.JSErrCodeStreamNameInUse {
		return nil
	}
	return err
}

// adaptConfig returns the configuration of a stream for the server of nc. Decoding the values would round 64-bit limits
// to float64.
func adaptConfig(nc *nats.Conn, info Info) (name string, config map[string]json.RawMessage, err error) {
	if json.Unmarshal(info.Config, &config) != nil || json.Unmarshal(config["name"], &name) != nil || name == "" {
		return "", nil, errors.New("its configuration has no stream name")
	}
	server, connected := provision.ConnectedServer(nc)
	if !connected {
		return "", nil, nats.ErrDisconnected
	}
	if !server.Clustered {
		config["num_replicas"] = json.RawMessage("1")
	}
	return name, config, nil
}

// discardPartialStream deletes the stream that a failed restore has left behind. It has only some of its messages, but
// would look complete.
func discardPartialStream(ctx context.Context, nc *nats.Conn, name, subject string, why error) {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	for !nc.IsConnected() && natsio.Sleep(ctx, natsio.RetryDelay) { // Wait for the reconnect.
	}
	api, refused := errors.AsType[*jetstream.APIError](why)
	if refused && api.ErrorCode == codeExists { // Another program has just created the stream.
		return
	}
	if !refused {
		_ = sendChunk(ctx, nc, subject, nil) // The server is still waiting for more chunks.
	}
	_ = requestWithRetry(ctx, nc, natsio.RequestTimeout, "$JS.API.STREAM.DELETE."+name, nil, nil) // The stream may not exist yet.
}

// sendSnapshot sends the data of a stream in chunks. The response to the final, empty chunk says whether the stream was
// restored.
func sendSnapshot(ctx context.Context, nc *nats.Conn, subject string, data io.Reader) error {
	buf := make([]byte, chunkSize(nc))
	for {
		n, err := io.ReadFull(data, buf)
		if n > 0 {
			if err := sendChunk(ctx, nc, subject, buf[:n]); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return sendChunk(ctx, nc, subject, nil)
		}
		if err != nil {
			return err
		}
	}
}

// sendChunk sends one chunk and waits for the response, which is empty or an error. It retries while there are no
// responders, because the subscription takes a moment to propagate through a cluster.
func sendChunk(ctx context.Context, nc *nats.Conn, subject string, data []byte) error {
	whole := ctx
	if len(data) > 0 { // After the final chunk, the server loads the stream, which can take minutes.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, chunkTimeout)
		defer cancel()
	}
	for end := time.Now().Add(natsio.RequestTimeout); ; {
		msg, err := nc.RequestWithContext(ctx, subject, data)
		if errors.Is(err, nats.ErrNoResponders) && time.Now().Before(end) && natsio.Sleep(ctx, natsio.RetryDelay) {
			continue
		}
		if err != nil {
			return explainTimeout(whole, nc, subject, err)
		}
		if len(msg.Data) == 0 {
			return nil
		}
		var response struct{ Error *jetstream.APIError }
		if err := json.Unmarshal(msg.Data, &response); response.Error == nil {
			return err
		}
		return response.Error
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

// requestWithRetry repeats a request for as long as a leader election can take.
func requestWithRetry(ctx context.Context, nc *nats.Conn, timeout time.Duration, subject string, question, answer any) error {
	for end := time.Now().Add(electionTimeout + timeout - natsio.RequestTimeout); ; {
		err := request(ctx, nc, timeout, subject, question, answer)
		if err == nil || natsio.IsPermanent(err) || time.Now().After(end) || !natsio.Sleep(ctx, natsio.RetryDelay) {
			return err
		}
	}
}

// explainTimeout names the cause of a request's own timeout. It leaves the error of ctx as it is.
func explainTimeout(ctx context.Context, nc *nats.Conn, subject string, err error) error {
	if ctx.Err() != nil {
		return err
	}
	return access.ExplainTimeout(nc, err, subject)
}
