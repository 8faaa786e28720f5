package staging

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/integrity"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/embedded/internal/restore"
	"github.com/catga/catga-go/embedded/internal/snapshot"
)

// A clustered nats-server deletes the streams of a standalone one, so Cluster.Grow copies them before the usual start:
//
//  1. All servers form the cluster, closed to clients, because a node would recreate the streams that are still missing.
//     The server with the data is the source, and joins from a staging directory. The others are receivers.
//  2. The source runs its standalone server read-only, and restores a snapshot of each stream in the cluster.
//  3. When all replicas are complete and synced, the source commits by rewriting its marker.
//  4. The source replaces its store with the staged one and starts as usual. The receivers see that, and do the same.
//
// Until the commit, the standalone store is the only valid copy, and the next start discards whatever the cluster holds.
// After the commit, claiming the directory completes the replacement.

// Grow copies a standalone store, which has been checked and repaired, to the cluster. It returns when it has committed.
func Grow(ctx context.Context, cfg Config, store *integrity.Store) (err error) {
	spec := cfg.Spec.Named(cfg.Dir.Marker.Server).Closed(string(roleSource)).Standalone()
	// A full server stores nothing. Otherwise a delayed message that became due during a snapshot would move past its end and
	// be lost. The server has no log, because it would report that it is full.
	spec.Options.JetStreamMaxStore, spec.Log = 1, slog.New(slog.DiscardHandler)
	original, err := store.Launch(ctx, spec)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, original.Stop()) }()
	from, err := original.Connect()
	if err != nil {
		return err
	}
	defer from.Close()
	source, err := describeSource(original, from)
	if err != nil {
		return err
	}
	want := cfg.stagedMarker()
	want.Server = cmp.Or(want.Server, cfg.Dir.Marker.Server)
	dir, err := cfg.Dir.OpenStaging(want)
	if err != nil {
		return err
	}
	defer dir.Close()
	g, err := joinStaging(ctx, cfg, dir, roleSource)
	if err != nil {
		return err
	}
	g.log.Info("copying the standalone server's data to the cluster", "dir", cfg.Dir.Path)
	if err := errors.Join(g.copyFrom(ctx, source), g.close()); err != nil {
		return err
	}
	g.log.Info("all streams are replicated")
	if err := cfg.Dir.WriteMarker(dir.Marker.WithMode(datadir.ModeGrown)); err != nil {
		return err
	}
	g.log.Info("the cluster has replaced the standalone server")
	return nil
}

// copyFrom returns once all streams of the original are replicated and on disk. It waits for absent servers indefinitely.
func (g *staged) copyFrom(ctx context.Context, source restore.Source) error {
	c, err := g.newCopier(source)
	if err != nil {
		return err
	}
	defer c.close()
	for {
		peers, err := g.awaitTurnAsSource(ctx)
		if err != nil {
			return err
		}
		isDone, err := c.attempt(ctx, peers)
		if _, ok := errors.AsType[*copyError](err); ok {
			return failure.Errorf(failure.ErrFailed,
				"cannot grow %w; the standalone data is intact, and to start over, delete %s and the directories of the other servers",
				err, g.inst.Dir.Path)
		}
		if isDone || err != nil {
			return err
		}
	}
}

func (g *staged) awaitTurnAsSource(ctx context.Context) (survey, error) {
	for {
		peers := g.survey(ctx)
		reason, err := judgeAsSource(peers, g.inst.Spec.Servers)
		if err != nil {
			return nil, g.refuse(ctx, err)
		}
		if reason == "" {
			return peers, nil
		}
		if err := g.pause(ctx, reason); err != nil {
			return nil, err
		}
	}
}

// describeSource returns the streams of a standalone server, whose snapshots are read through nc.
func describeSource(i *instance.Instance, nc *nats.Conn) (source restore.Source, _ error) {
	streams, err := listAllStreams(i)
	if err != nil {
		return source, err
	}
	var lineage backup.Lineage
	for _, name := range slices.Sorted(maps.Keys(streams)) {
		detail := streams[name]
		lineage.Add(name, detail.Created, detail.Config.Metadata)
		var info snapshot.Info
		if info.Config, err = json.Marshal(detail.Config); err != nil {
			return source, err
		}
		if info.State, err = json.Marshal(detail.State); err != nil {
			return source, err
		}
		s, err := restore.NewStream(info, func(ctx context.Context) (io.ReadCloser, error) { return pipeSnapshot(ctx, nc, name), nil })
		if err != nil {
			return source, err
		}
		source.Streams = append(source.Streams, s)
	}
	source.Lineage = string(lineage)
	return source, nil
}

// snapshotPipe streams a snapshot. A temporary file would expose the content of an encrypted directory.
type snapshotPipe struct {
	*io.PipeReader
	cancel  context.CancelFunc
	sending sync.WaitGroup
}

func pipeSnapshot(ctx context.Context, nc *nats.Conn, stream string) *snapshotPipe {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	p := &snapshotPipe{PipeReader: r, cancel: cancel}
	p.sending.Go(func() {
		_, err := snapshot.Receive(ctx, nc, stream, w)
		_ = w.CloseWithError(err)
	})
	return p
}

func (p *snapshotPipe) Close() error {
	defer p.sending.Wait()
	p.cancel()
	return p.PipeReader.Close()
}

// listAllStreams fails if the directory has a stream or consumer that the server has not loaded, and so cannot copy.
func listAllStreams(i *instance.Instance) (map[string]server.StreamDetail, error) {
	streams, err := i.ListStreams(server.JSzOptions{Consumer: true, Config: true})
	if err != nil {
		return nil, err
	}
	for _, dir := range filestore.ListStreamDirs(i.Dir.Store()) {
		stream, ok := streams[filepath.Base(dir)]
		if !ok {
			return nil, notLoadedError(dir)
		}
		for _, dir := range filestore.ListConsumerDirs(dir) {
			isLoaded := func(c *server.ConsumerInfo) bool { return c.Name == filepath.Base(dir) }
			if !slices.ContainsFunc(stream.Consumer, isLoaded) {
				return nil, notLoadedError(dir)
			}
		}
	}
	return streams, nil
}

func notLoadedError(dir string) error {
	return failure.Errorf(failure.ErrNotReady,
		"nats-server cannot load %s: start standalone with a Log to see why, set EncryptionKey if it is encrypted, or move it away to grow without it", dir)
}
