package snapshot

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
)

// nats-server aborts a restore if it needs 5 s for one compressed block, and it may sync its disk after every message. One
// block of a snapshot can hold thousands of messages, so an upload compresses them again, in blocks that it sizes by how
// long the server takes.
const (
	firstBlockEntries = 8
	maxBlockEntries   = 1024
	blockTime         = 200 * time.Millisecond
	maxPause          = 2 * time.Second

	// rawLoadTimeout is how long the server may take to load a stream from raw files, which it does after the last chunk.
	rawLoadTimeout = 15 * time.Minute
)

// CodeExists is the JetStream error code for a stream to restore that already exists.
const CodeExists jetstream.ErrorCode = 10130

// ErrLostConsumers means that the server has deleted consumers during the upload. A clustered nats-server looks for orphans
// once, 30 s after its start, and takes the consumers of a running restore for some.
var ErrLostConsumers = errors.New("the server has deleted the consumers during the upload")

// Upload describes the restore of one stream.
type Upload struct {
	Name string
	Info Info
	// Open returns the snapshot. It is called once the server has accepted the stream.
	Open func(context.Context) (io.ReadCloser, error)
	// Edit gets each entry before it is sent, unless the snapshot has another format.
	Edit func(*Entry) error
	// SentRaw gets the size of each chunk of a snapshot in another format. It may be nil.
	SentRaw func(bytes int)
	// BytesPerSecond limits the rate of the entries. Zero means no limit.
	BytesPerSecond int64
}

// choosePause returns how long to wait after the given bytes of entries, which have taken the given time.
func (u Upload) choosePause(bytes int64, took time.Duration) time.Duration {
	if u.BytesPerSecond <= 0 {
		return 0
	}
	due := time.Duration(float64(bytes) / float64(u.BytesPerSecond) * float64(time.Second))
	return min(max(due-took, 0), maxPause)
}

// Restore creates a stream from its snapshot, and removes it again if the transfer fails.
func Restore(ctx context.Context, nc *nats.Conn, u Upload) error {
	var started struct {
		Deliver string `json:"deliver_subject"`
	}
	// A cluster responds only once the new stream has a leader, and until then rejects a retry because the stream
	// exists. The first request therefore gets enough time for an election.
	if err := requestWithRetry(ctx, nc, electionTimeout, "$JS.API.STREAM.RESTORE."+u.Name, u.Info, &started); err != nil {
		return err
	}
	to := chunkSender{nc: nc, subject: started.Deliver}
	err := to.sendSnapshot(ctx, u)
	if err != nil {
		to.discardPartialStream(context.WithoutCancel(ctx), u.Name, err)
	}
	return err
}

// Create creates a stream without messages. An existing stream is kept.
func Create(ctx context.Context, nc *nats.Conn, name string, config json.RawMessage) error {
	err := requestWithRetry(ctx, nc, electionTimeout, "$JS.API.STREAM.CREATE."+name, config, nil)
	if natsio.Code(err) == jetstream.JSErrCodeStreamNameInUse {
		return nil
	}
	return err
}

// Delete deletes a stream.
func Delete(ctx context.Context, nc *nats.Conn, name string) error {
	return requestWithRetry(ctx, nc, natsio.RequestTimeout, "$JS.API.STREAM.DELETE."+name, nil, nil)
}

// chunkSender sends one snapshot to the server that restores it.
type chunkSender struct {
	nc      *nats.Conn
	subject string
}

// discardPartialStream deletes the stream that a failed restore has left behind. It has only some of its messages, but
// would look complete.
func (s chunkSender) discardPartialStream(ctx context.Context, name string, why error) {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	for !s.nc.IsConnected() && natsio.Sleep(ctx, natsio.RetryDelay) { // Wait for the reconnect.
	}
	switch natsio.Code(why) {
	case CodeExists: // Another program has just created the stream.
		return
	case 0: // The server is still waiting for more chunks.
		_, _ = s.sendChunk(ctx, nil, electionTimeout/2)
	}
	_ = Delete(ctx, s.nc, name) // The stream may not exist yet.
}

// sendSnapshot sends the data of a stream. The response to the final, empty chunk says whether the stream was restored.
func (s chunkSender) sendSnapshot(ctx context.Context, u Upload) error {
	source, err := u.Open(ctx)
	if err != nil {
		return err
	}
	defer source.Close()
	var head bytes.Buffer
	format := make([]byte, len(magic))
	_, _ = io.ReadFull(s2.NewReader(io.TeeReader(source, &head)), format) // The next read reports the error again.
	data := io.MultiReader(&head, source)
	if string(format) != magic {
		return s.sendRaw(ctx, data, u.SentRaw)
	}
	return s.sendEntries(ctx, data, u)
}

func (s chunkSender) sendRaw(ctx context.Context, data io.Reader, sent func(bytes int)) error {
	buf := make([]byte, chunkSize(s.nc))
	for {
		n, readErr := io.ReadFull(data, buf)
		if err := s.sendData(ctx, buf[:n]); err != nil {
			return err
		}
		if sent != nil {
			sent(n)
		}
		if errors.Is(readErr, io.EOF) || errors.Is(readErr, io.ErrUnexpectedEOF) {
			_, err := s.sendChunk(ctx, nil, rawLoadTimeout)
			return err
		}
		if readErr != nil {
			return readErr
		}
	}
}

func (s chunkSender) sendEntries(ctx context.Context, data io.Reader, u Upload) error {
	var block bytes.Buffer
	w := NewWriter(&block)
	entries, limit := 0, firstBlockEntries
	consumers := 0
	var added int64
	start := time.Now()
	err := Scan(data, func(e Entry) error {
		if err := u.Edit(&e); err != nil {
			return err
		}
		if err := w.Add(e); err != nil {
			return err
		}
		if e.Seq == 0 && strings.HasPrefix(e.Name, ConsumerPrefix) {
			consumers++
		}
		entries++
		added += int64(len(e.Data))
		if entries < limit && block.Len() == 0 { // The writer ends a full block by itself.
			return nil
		}
		if err := w.Flush(); err != nil {
			return err
		}
		if !natsio.Sleep(ctx, u.choosePause(added, time.Since(start))) {
			return ctx.Err()
		}
		began := time.Now()
		err := s.sendData(ctx, block.Bytes())
		limit = nextBlockEntries(entries, time.Since(began))
		entries = 0
		block.Reset()
		return err
	})
	if err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	if err := s.sendData(ctx, block.Bytes()); err != nil {
		return err
	}
	restored, err := s.sendChunk(ctx, nil, chunkTimeout)
	if restored != nil && restored.Consumers < consumers {
		return ErrLostConsumers
	}
	return err
}

// nextBlockEntries returns the size of the next block. It grows slowly, because the server accepts a block when it has
// stored the previous one, so the measurement lags.
func nextBlockEntries(entries int, took time.Duration) int {
	if took < blockTime {
		return min(entries+entries/2+1, maxBlockEntries)
	}
	return max(int(time.Duration(entries)*blockTime/took), firstBlockEntries)
}

func (s chunkSender) sendData(ctx context.Context, data []byte) error {
	for chunk := range slices.Chunk(data, chunkSize(s.nc)) {
		if _, err := s.sendChunk(ctx, chunk, chunkTimeout); err != nil {
			return err
		}
	}
	return nil
}

// sendChunk sends one chunk and waits for the response, which for the last one has the state of the stream. It retries while
// there are no responders, because the subscription takes a moment to propagate through a cluster.
func (s chunkSender) sendChunk(ctx context.Context, data []byte, timeout time.Duration) (*jetstream.StreamState, error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for end := time.Now().Add(natsio.RequestTimeout); ; {
		msg, err := s.nc.RequestWithContext(limited, s.subject, data)
		if errors.Is(err, nats.ErrNoResponders) && time.Now().Before(end) && natsio.Sleep(limited, natsio.RetryDelay) {
			continue
		}
		if err != nil {
			return nil, explainTimeout(ctx, s.nc, s.subject, err)
		}
		if len(msg.Data) == 0 {
			return nil, nil // Only the last response has a state.
		}
		var response struct {
			Error *jetstream.APIError
			State *jetstream.StreamState
		}
		if err := json.Unmarshal(msg.Data, &response); response.Error == nil {
			return response.State, err
		}
		return nil, response.Error
	}
}
