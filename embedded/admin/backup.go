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
	"github.com/catga/catga-go/internal/disk"
	"github.com/catga/catga-go/internal/wire"
)

// The files of one stream, as the nats command names them.
const (
	infoFile = "backup.json"
	dataFile = "stream.tar.s2"
	partial  = ".part" // ends the name of an incomplete folder
)

const (
	chunk     = 128 << 10        // of a stream in one message
	chunkWait = 30 * time.Second // without a chunk, the server has stopped

	codeExists = 10130 // of a stream that is to be restored
)

// isTransient reports whether a restore must skip a stream, because the nodes create a new one.
func isTransient(stream string) bool {
	_, l, ok := wire.ParseStream(stream)
	return ok && l.Transient
}

// ofTheSystem finds what systems put into the root of a volume. No stream is called like that.
var ofTheSystem = regexp.MustCompile(`^(\..*|lost\+found|@eaDir|\$RECYCLE\.BIN|System Volume Information|desktop\.ini|Thumbs\.db)$`)

var errSilent = errors.New("the server has stopped sending: try again")

// Backup writes all streams with their messages and consumers into dir, which must be empty or
// missing. It can be the root of a volume, with a folder like lost+found. Each stream has a folder, in the
// format of "nats stream backup".
//
// Stop the nodes first, and everything else that writes. Otherwise the streams are from different moments,
// and a key of a bucket that is written meanwhile can be missing. After an error, the folders of incomplete
// streams end in ".part".
//
// Errors: ErrBackup with the name of the stream, and the error of ctx.
func Backup(ctx context.Context, srv *embedded.Server, dir string) error {
	return failed("backup", connected(ctx, srv.Conn(), func(ctx context.Context) error { return backup(ctx, srv.Conn(), dir) }))
}

func backup(ctx context.Context, nc *nats.Conn, dir string) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return unusable(err)
	}
	files, err := list(dir)
	if err != nil {
		return unusable(err)
	}
	if len(files) > 0 {
		return fmt.Errorf("%w: %s is not empty, it contains %s: choose another folder", ErrBackup, dir, files[0].Name())
	}
	streams := js.StreamNames(ctx)
	var names []string
	for name := range streams.Name() {
		names = append(names, name)
	}
	if err := streams.Err(); err != nil {
		return fmt.Errorf("%w: list the streams: %w", ErrBackup, noAnswer(ctx, "$JS.API.STREAM.NAMES", err))
	}
	for _, name := range names {
		if err := save(ctx, nc, dir, name); err != nil {
			return unusable(fmt.Errorf("stream %s: %w", name, err))
		}
	}
	return nil
}

// connected runs do until ctx ends or the connection is lost: what was on its way then never arrives.
func connected(ctx context.Context, nc *nats.Conn, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	lost := nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	defer nc.RemoveStatusListener(lost) // which closes it
	go func() {
		if _, ok := <-lost; ok {
			cancel(nats.ErrDisconnected)
		}
	}()
	err := do(ctx)
	if err != nil && errors.Is(context.Cause(ctx), nats.ErrDisconnected) {
		return fmt.Errorf("%w: %w meanwhile: try again", ErrBackup, nats.ErrDisconnected)
	}
	return err
}

// list returns what the folder of a backup contains, without what belongs to the system.
func list(dir string) ([]os.DirEntry, error) {
	files, err := os.ReadDir(dir)
	return slices.DeleteFunc(files, func(f os.DirEntry) bool { return ofTheSystem.MatchString(f.Name()) }), err
}

// unusable returns the error of a file or folder, with what to do.
func unusable(err error) error {
	if advice := disk.Advice(err); advice != "" {
		return fmt.Errorf("%w: %w: %s, or choose another folder", ErrBackup, err, advice)
	}
	return fmt.Errorf("%w: %w", ErrBackup, err)
}

// snapshot describes a stream in a backup.
type snapshot struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
}

// save writes one stream.
func save(ctx context.Context, nc *nats.Conn, dir, name string) error {
	folder := filepath.Join(dir, name+partial)
	if err := os.Mkdir(folder, 0o700); err != nil {
		return err
	}
	var info snapshot
	err := write(filepath.Join(folder, dataFile), func(w io.Writer) (err error) {
		info, err = receive(ctx, nc, name, w)
		return err
	})
	if err != nil {
		return err
	}
	err = write(filepath.Join(folder, infoFile), func(w io.Writer) error { return json.NewEncoder(w).Encode(info) })
	if err != nil {
		return err
	}
	return os.Rename(folder, filepath.Join(dir, name))
}

// write creates a file and syncs it to disk.
func write(path string, fill func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(fill(f), f.Sync(), f.Close())
}

// receive asks the server to send a stream, and writes it to w.
func receive(ctx context.Context, nc *nats.Conn, name string, w io.Writer) (info snapshot, err error) {
	sub, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return info, err
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := ask(ctx, nc, "$JS.API.STREAM.SNAPSHOT."+name, map[string]any{"deliver_subject": sub.Subject, "chunk_size": chunk}, &info); err != nil {
		return info, err
	}
	for {
		limited, cancel := context.WithTimeoutCause(ctx, chunkWait, errSilent)
		msg, err := sub.NextMsgWithContext(limited)
		cause := context.Cause(limited)
		cancel()
		if err != nil {
			return info, cmp.Or(cause, err)
		}
		if len(msg.Data) == 0 { // the end, with a status
			if status := msg.Header.Get("Status"); status != "" && status != "204" {
				return info, fmt.Errorf("the server stopped: %s %s", status, msg.Header.Get("Description"))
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

// Restore creates the streams of a backup with their messages and consumers. The backup can be from
// Backup or from "nats stream backup". Restore before you start the nodes.
//
// The buckets with the locks and heartbeats of nodes are left out, because the nodes create new ones.
//
// A stream that exists is an error; the streams before it stay. On a single server, streams have one replica,
// and in a cluster as many as in the backup: see Replicate.
//
// Errors: ErrBackup with the name of the stream, and the error of ctx.
func Restore(ctx context.Context, srv *embedded.Server, dir string) error {
	return failed("restore", connected(ctx, srv.Conn(), func(ctx context.Context) error { return restore(ctx, srv.Conn(), dir) }))
}

func restore(ctx context.Context, nc *nats.Conn, dir string) error {
	folders, err := list(dir)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBackup, err)
	}
	folders = slices.DeleteFunc(folders, func(f os.DirEntry) bool { return !f.IsDir() || isTransient(f.Name()) })
	if len(folders) == 0 {
		return fmt.Errorf("%w: %s contains no streams", ErrBackup, dir)
	}
	for _, f := range folders {
		if filepath.Ext(f.Name()) == partial {
			return fmt.Errorf("%w: %s is incomplete: back up again, or delete it to restore the others", ErrBackup, f.Name())
		}
	}
	for _, f := range folders {
		if err := load(ctx, nc, filepath.Join(dir, f.Name())); err != nil {
			return fmt.Errorf("%w: stream %s: %w", ErrBackup, f.Name(), err)
		}
	}
	return nil
}

// load sends one stream to the server.
func load(ctx context.Context, nc *nats.Conn, folder string) error {
	text, err := os.ReadFile(filepath.Join(folder, infoFile))
	if err != nil {
		return err
	}
	var info snapshot
	if err := json.Unmarshal(text, &info); err != nil {
		return fmt.Errorf("%s: %w", infoFile, err)
	}
	var config map[string]any
	err = json.Unmarshal(info.Config, &config)
	name, _ := config["name"].(string)
	if err != nil || name == "" {
		return fmt.Errorf("%s has no stream name (%w)", infoFile, err)
	}
	if nc.ConnectedClusterName() == "" {
		config["num_replicas"] = 1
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
	// A cluster answers when the new stream has a leader, and refuses a repeat meanwhile because the stream exists.
	if err := insistWithin(ctx, nc, electionLimit, "$JS.API.STREAM.RESTORE."+name, info, &started); err != nil {
		return err
	}
	if err := transfer(ctx, nc, started.Deliver, data); err != nil {
		discard(context.WithoutCancel(ctx), nc, name, started.Deliver, err)
		return err
	}
	return nil
}

// discard removes what a restore that failed has left: a stream with some of its messages, which would look complete.
func discard(ctx context.Context, nc *nats.Conn, name, subject string, why error) {
	ctx, cancel := context.WithTimeout(ctx, electionLimit)
	defer cancel()
	for !nc.IsConnected() && wait(ctx, retryPause) == nil { // until it is back
	}
	api, refused := errors.AsType[*apiError](why)
	if refused && api.ErrCode == codeExists { // another program has just made it
		return
	}
	if !refused {
		_ = send(ctx, nc, subject, nil) // the server waits for more
	}
	_ = insist(ctx, nc, "$JS.API.STREAM.DELETE."+name, nil, nil) // fails if there is nothing yet
}

// transfer sends the data of a stream.
func transfer(ctx context.Context, nc *nats.Conn, subject string, data io.Reader) error {
	buf := make([]byte, chunk)
	for {
		n, err := io.ReadFull(data, buf)
		if n > 0 {
			if err := send(ctx, nc, subject, buf[:n]); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return send(ctx, nc, subject, nil) // the end: the answer says whether the stream is restored
		}
		if err != nil {
			return err
		}
	}
}

// send sends one chunk and waits for the answer, which is empty or an error. In a cluster it takes a
// moment until the servers know who receives the chunks.
func send(ctx context.Context, nc *nats.Conn, subject string, data []byte) error {
	whole := ctx
	if len(data) > 0 { // after the last chunk, the server reads the stream, which can take minutes
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, chunkWait)
		defer cancel()
	}
	for end := time.Now().Add(requestLimit); ; {
		msg, err := nc.RequestWithContext(ctx, subject, data)
		if errors.Is(err, nats.ErrNoResponders) && time.Now().Before(end) && wait(ctx, retryPause) == nil {
			continue
		}
		if err != nil {
			return noAnswer(whole, subject, err)
		}
		if len(msg.Data) == 0 {
			return nil
		}
		return decode(msg.Data, nil)
	}
}
