package embedded

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/backup"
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
// After the commit, openDir completes the replacement.

func growAsSource(ctx context.Context, set settings) (err error) {
	original, err := startInstance(ctx, set.forOriginal())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, original.stop()) }() // It holds the lock of the directory.
	staged := set.forRole(roleSource)
	staged.Dir = filepath.Join(set.Dir, stagingDir)
	staged.Name = cmp.Or(set.Name, original.dir.marker.Server)
	if earlier, err := readMarker(staged.Dir); err != nil || earlier.Server != staged.Name || earlier.Cluster != set.Cluster.Name {
		original.dir.removeStaging() // An attempt with a mistyped name must not bind the directory to it.
	}
	g, err := joinStaging(ctx, staged)
	if err != nil {
		return err
	}
	g.log.Info("copying the standalone server's data to the cluster", "dir", set.Dir)
	err = g.copyFrom(ctx, original)
	if err := errors.Join(err, g.close()); err != nil {
		return err
	}
	g.log.Info("all streams are replicated")
	if err := original.dir.writeMarker(g.inst.dir.marker.withMode(modeGrown)); err != nil {
		return err
	}
	g.log.Info("the cluster has replaced the standalone server")
	return nil
}

// forOriginal returns the settings of the standalone server that the source copies from.
func (s settings) forOriginal() settings {
	return settings{role: roleSource, Config: Config{
		Dir:              s.Dir,
		MaxMemory:        s.MaxMemory,
		EncryptionKey:    s.EncryptionKey,
		OldEncryptionKey: s.OldEncryptionKey,
		AcceptLoss:       s.AcceptLoss,
		// A full server stores nothing. Otherwise a delayed message that became due during a snapshot would move past its
		// end and be lost. There is no Log, because the server would report that it is full.
		MaxStore: 1,
	}}
}

// copyFrom returns once all streams of the original are replicated and on disk. It waits for absent servers indefinitely.
func (g *staging) copyFrom(ctx context.Context, original *instance) error {
	from, err := nats.Connect("", original.inProcessOption())
	if err != nil {
		return err
	}
	defer from.Close()
	source, err := original.describeSource(from)
	if err != nil {
		return err
	}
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
		if failure, ok := errors.AsType[*copyError](err); ok {
			return &detailedError{sentinel: ErrFailed, causes: []error{err}, text: fmt.Sprintf(
				"cannot grow %v; the standalone data is intact, and to start over, delete %s and the directories of the other servers",
				failure, g.inst.dir.path)}
		}
		if isDone || err != nil {
			return err
		}
	}
}

func (g *staging) awaitTurnAsSource(ctx context.Context) (survey, error) {
	for {
		peers := g.inst.surveyPeers(ctx, g.sys)
		reason, err := judgeAsSource(peers, g.inst.set.Cluster.Servers)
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
func (i *instance) describeSource(nc *nats.Conn) (source restore.Source, _ error) {
	streams, err := i.listAllStreams()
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
func (i *instance) listAllStreams() (map[string]server.StreamDetail, error) {
	info, err := i.srv.Jsz(&server.JSzOptions{Streams: true, Consumer: true, Config: true})
	if err != nil {
		return nil, err
	}
	streams := indexStreams(info)
	for _, dir := range listStreamDirs(i.dir.path) {
		stream, ok := streams[filepath.Base(dir)]
		if !ok {
			return nil, notLoadedError(dir)
		}
		for _, dir := range listConsumerDirs(dir) {
			isLoaded := func(c *server.ConsumerInfo) bool { return c.Name == filepath.Base(dir) }
			if !slices.ContainsFunc(stream.Consumer, isLoaded) {
				return nil, notLoadedError(dir)
			}
		}
	}
	return streams, nil
}

func notLoadedError(dir string) error {
	return &detailedError{sentinel: ErrNotReady, text: fmt.Sprintf(
		"nats-server cannot load %s: start standalone with a Log to see why, or move it away to grow without it", dir)}
}
