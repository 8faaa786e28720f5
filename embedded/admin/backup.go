package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/storage/disk"
	"github.com/catga/catga-go/internal/wire"
)

// These are the files of one stream, named as by the nats command.
const (
	infoFile      = "backup.json"
	dataFile      = "stream.tar.s2"
	partialSuffix = ".part" // suffix of a stream's directory until it is complete
)

const (
	chunkTimeout = 30 * time.Second // A transfer that is idle for this long has stalled.

	codeExists = 10130 // JetStream error code: the stream to restore already exists
)

// chunkSize returns the bytes of a snapshot per message.
func chunkSize(nc *nats.Conn) int { return min(128<<10, natsio.MaxRecordBytes(nc)) }

// isTransient reports whether Restore skips a stream, because the nodes must recreate it.
func isTransient(stream string) bool {
	_, l, ok := wire.ParseStream(stream)
	return ok && l.Transient
}

// systemFileName matches the files that operating systems put into the root of a volume. Backups contain no such names.
var systemFileName = regexp.MustCompile(`^(\..*|lost\+found|@eaDir|\$RECYCLE\.BIN|System Volume Information|desktop\.ini|Thumbs\.db)$`)

var errSnapshotStalled = errors.New("the server has stopped sending: try again")

// Backup writes all streams, with their messages and consumers, into dir. The directory must be empty or not exist;
// system files such as lost+found are ignored, so it can be the root of a volume. Each stream gets a subdirectory in
// the format of "nats stream backup".
//
// Stop the nodes and all other writers first. Otherwise the streams are captured at different times, and a key that is
// written to a bucket during the backup can be missing from it. After an error, the directories of incomplete streams
// end in ".part".
//
// The error wraps [ErrBackup] and names the stream. It also wraps the error of ctx if that is done.
func Backup(ctx context.Context, srv *embedded.Server, dir string) error {
	return wrapError("backup", whileConnected(ctx, srv.Conn(), func(ctx context.Context) error {
		return backUpAll(ctx, srv.Conn(), dir)
	}))
}

func backUpAll(ctx context.Context, nc *nats.Conn, dir string) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fileError(err)
	}
	files, err := listBackupDir(dir)
	if err != nil {
		return fileError(err)
	}
	if len(files) > 0 {
		return fmt.Errorf("%w: %s is not empty, it contains %s: choose another directory", ErrBackup, dir, files[0].Name())
	}
	streams := js.StreamNames(ctx)
	var names []string
	for name := range streams.Name() {
		names = append(names, name)
	}
	if err := streams.Err(); err != nil {
		return fmt.Errorf("%w: list the streams: %w", ErrBackup, explainTimeout(ctx, "$JS.API.STREAM.NAMES", err))
	}
	for _, name := range names {
		if err := backUpStream(ctx, nc, dir, name); err != nil {
			return fileError(fmt.Errorf("stream %s: %w", name, err))
		}
	}
	return nil
}

// whileConnected runs do with a context that is canceled if the connection drops, because chunks in flight are lost
// then.
func whileConnected(ctx context.Context, nc *nats.Conn, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	lost := nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	defer nc.RemoveStatusListener(lost) // This closes the channel.
	go func() {
		if _, ok := <-lost; ok {
			cancel(nats.ErrDisconnected)
		}
	}()
	err := do(ctx)
	if err != nil && errors.Is(context.Cause(ctx), nats.ErrDisconnected) {
		return fmt.Errorf("%w: %w during the transfer: try again", ErrBackup, nats.ErrDisconnected)
	}
	return err
}

// listBackupDir returns the entries of a backup directory, except for system files.
func listBackupDir(dir string) ([]os.DirEntry, error) {
	files, err := os.ReadDir(dir)
	return slices.DeleteFunc(files, func(f os.DirEntry) bool { return systemFileName.MatchString(f.Name()) }), err
}

// fileError wraps a file system error in ErrBackup, with advice if there is any.
func fileError(err error) error {
	if advice := disk.Advice(err); advice != "" {
		return fmt.Errorf("%w: %w: %s, or choose another directory", ErrBackup, err, advice)
	}
	return fmt.Errorf("%w: %w", ErrBackup, err)
}

// snapshot is the content of infoFile.
type snapshot struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
}

// backUpStream writes one stream into a subdirectory of dir.
func backUpStream(ctx context.Context, nc *nats.Conn, dir, name string) error {
	folder := filepath.Join(dir, name+partialSuffix)
	if err := os.Mkdir(folder, 0o700); err != nil {
		return err
	}
	var info snapshot
	err := writeSynced(filepath.Join(folder, dataFile), func(w io.Writer) (err error) {
		info, err = receiveSnapshot(ctx, nc, name, w)
		return err
	})
	if err != nil {
		return err
	}
	err = writeSynced(filepath.Join(folder, infoFile), func(w io.Writer) error { return json.NewEncoder(w).Encode(info) })
	if err != nil {
		return err
	}
	return os.Rename(folder, filepath.Join(dir, name))
}

// writeSynced creates a file, fills it and syncs it to disk.
func writeSynced(path string, fill func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(fill(f), f.Sync(), f.Close())
}

// receiveSnapshot requests a snapshot of a stream and copies its data to w.
func receiveSnapshot(ctx context.Context, nc *nats.Conn, name string, w io.Writer) (info snapshot, err error) {
	sub, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return info, err
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := requestJSON(ctx, nc, "$JS.API.STREAM.SNAPSHOT."+name,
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

// Restore recreates the streams in a backup, with their messages and consumers. The backup can come from [Backup] or
// from "nats stream backup". Call Restore before you start the nodes.
//
// The buckets for locks and heartbeats are skipped, because the nodes recreate them.
//
// Restore fails at the first stream that already exists, and keeps the streams that it has restored until then. Streams
// get one replica on a standalone server, and in a cluster as many as they had in the backup (see [Replicate]).
//
// The error wraps [ErrBackup] and names the stream. It also wraps the error of ctx if that is done.
func Restore(ctx context.Context, srv *embedded.Server, dir string) error {
	return wrapError("restore", whileConnected(ctx, srv.Conn(), func(ctx context.Context) error {
		return restoreAll(ctx, srv.Conn(), dir)
	}))
}

func restoreAll(ctx context.Context, nc *nats.Conn, dir string) error {
	folders, err := listBackupDir(dir)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBackup, err)
	}
	folders = slices.DeleteFunc(folders, func(f os.DirEntry) bool { return !f.IsDir() || isTransient(f.Name()) })
	if len(folders) == 0 {
		return fmt.Errorf("%w: %s contains no streams", ErrBackup, dir)
	}
	for _, f := range folders {
		if filepath.Ext(f.Name()) == partialSuffix {
			return fmt.Errorf("%w: %s is incomplete: back up again, or delete it to restore the others", ErrBackup, f.Name())
		}
	}
	for _, f := range folders {
		if err := restoreStream(ctx, nc, filepath.Join(dir, f.Name())); err != nil {
			return fmt.Errorf("%w: stream %s: %w", ErrBackup, f.Name(), err)
		}
	}
	return nil
}

// restoreStream restores the stream in one subdirectory of a backup.
func restoreStream(ctx context.Context, nc *nats.Conn, folder string) error {
	text, err := os.ReadFile(filepath.Join(folder, infoFile))
	if err != nil {
		return err
	}
	var info snapshot
	if err := json.Unmarshal(text, &info); err != nil {
		return fmt.Errorf("%s: %w", infoFile, err)
	}
	var config map[string]json.RawMessage // Decoding the values would round 64-bit limits to float64.
	var name string
	if err = json.Unmarshal(info.Config, &config); err == nil {
		err = json.Unmarshal(config["name"], &name)
	}
	if err != nil || name == "" {
		return fmt.Errorf("%s has no stream name (%w)", infoFile, err)
	}
	server, connected := provision.ConnectedServer(nc)
	if !connected {
		return nats.ErrDisconnected
	}
	if !server.Clustered {
		config["num_replicas"] = json.RawMessage("1")
		if info.Config, err = json.Marshal(config); err != nil {
			return err
		}
	}
	data, err := os.Open(filepath.Join(folder, dataFile))
	if err != nil {
		return err
	}
	defer func() { _ = data.Close() }()
	var started struct {
		Deliver string `json:"deliver_subject"`
	}
	// A cluster responds only once the new stream has a leader, and until then rejects a retry because the stream
	// exists. The first request therefore gets enough time for an election.
	if err := requestWithRetryTimeout(ctx, nc, electionTimeout, "$JS.API.STREAM.RESTORE."+name, info, &started); err != nil {
		return err
	}
	if err := sendSnapshot(ctx, nc, started.Deliver, data); err != nil {
		discardPartialStream(context.WithoutCancel(ctx), nc, name, started.Deliver, err)
		return err
	}
	return nil
}

// discardPartialStream deletes the stream that a failed restore has left behind. It has only some of its messages, but
// would look complete.
func discardPartialStream(ctx context.Context, nc *nats.Conn, name, subject string, why error) {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	for !nc.IsConnected() && natsio.Sleep(ctx, retryDelay) { // Wait for the reconnect.
	}
	api, refused := errors.AsType[*apiError](why)
	if refused && api.ErrCode == codeExists { // Another program has just created the stream.
		return
	}
	if !refused {
		_ = sendChunk(ctx, nc, subject, nil) // The server is still waiting for more chunks.
	}
	_ = requestWithRetry(ctx, nc, "$JS.API.STREAM.DELETE."+name, nil, nil) // The stream may not exist yet.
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
	for end := time.Now().Add(requestTimeout); ; {
		msg, err := nc.RequestWithContext(ctx, subject, data)
		if errors.Is(err, nats.ErrNoResponders) && time.Now().Before(end) && natsio.Sleep(ctx, retryDelay) {
			continue
		}
		if err != nil {
			return explainTimeout(whole, subject, err)
		}
		if len(msg.Data) == 0 {
			return nil
		}
		return decodeResponse(msg.Data, nil)
	}
}
