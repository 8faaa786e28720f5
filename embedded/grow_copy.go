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
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/snapshot"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// grownReplicas is also what the streams of a new cluster get, even on five servers.
	grownReplicas = 3
	// stallTimeout is how long a step of the copy may make no progress. It allows for several elections.
	stallTimeout = 30 * time.Second
	// minCopyAttempts is how often the source tries before it gives up, however long each attempt takes.
	minCopyAttempts = 4
	// syncTimeout bounds the sync of one server's store.
	syncTimeout = 2 * time.Minute
)

// copier copies the streams of a standalone server to a growing cluster.
type copier struct {
	*growth
	original *instance
	from     *nats.Conn
	to       jetstream.JetStream
	streams  map[string]server.StreamDetail
	copied   map[string]bool
}

// copyFrom returns once all streams of the original are replicated and on disk.
func (g *growth) copyFrom(ctx context.Context, original *instance) error {
	streams, err := original.listAllStreams()
	if err != nil {
		return err
	}
	from, err := nats.Connect("", original.inProcessOption())
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := nats.Connect("", g.inst.inProcessOption())
	if err != nil {
		return err
	}
	defer to.Close()
	js, _ := jetstream.New(to) // Only options can make it fail.
	c := copier{growth: g, original: original, from: from, to: js, streams: streams, copied: map[string]bool{}}
	return c.run(ctx)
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

// run waits for absent servers indefinitely, but gives up if the copy keeps failing while all are up.
func (c *copier) run(ctx context.Context) error {
	var failing time.Duration
	for attempts := 1; ; attempts++ {
		peers, err := c.awaitPeers(ctx, judgeAsSource)
		if err != nil {
			return err
		}
		begin := time.Now()
		failure := c.attemptCopy(ctx, peers)
		if failure == nil {
			return nil
		}
		if err := c.pause(ctx, failure.Error()); err != nil {
			return err
		}
		// The cap keeps a long transfer from using up the time that an election needs.
		failing += min(time.Since(begin), stallTimeout/minCopyAttempts)
		if failing >= stallTimeout {
			return &detailedError{sentinel: ErrFailed, causes: []error{failure}, text: fmt.Sprintf(
				"cannot grow after %d attempts: %v: check MaxStore, MaxPayload and the free space on all servers; "+
					"the standalone data is intact, and to start over, delete %s and the directories of the other servers",
				attempts, failure, c.inst.dir.path)}
		}
	}
}

func (c *copier) attemptCopy(ctx context.Context, peers survey) error {
	if err := c.removeLeftovers(ctx); err != nil {
		return fmt.Errorf("prepare the cluster: %w", err)
	}
	if err := c.removeFormerPeers(ctx, peers); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(c.streams)) {
		if c.copied[name] {
			continue
		}
		if err := c.copyStream(ctx, c.streams[name]); err != nil {
			return fmt.Errorf("copy stream %s: %w", name, err)
		}
		c.copied[name] = true
		c.log.Info("copied a stream", "stream", name, "done", len(c.copied), "total", len(c.streams))
	}
	if err := c.awaitReplicas(ctx); err != nil {
		clear(c.copied)
		return err
	}
	for _, p := range peers {
		if err := c.requestSync(ctx, p.name); err != nil {
			return fmt.Errorf("sync server %s: %w", p.name, err)
		}
	}
	return nil
}

// removeLeftovers deletes the streams that this process has not copied completely. Even a complete one can be outdated,
// because the standalone server may have run since.
func (c *copier) removeLeftovers(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	var leftovers []string
	list := c.to.StreamNames(limited)
	for name := range list.Name() {
		if !c.copied[name] {
			leftovers = append(leftovers, name)
		}
	}
	if err := list.Err(); err != nil {
		return err
	}
	for _, name := range leftovers {
		err := natsio.RetryTransient(ctx, func(ctx context.Context) error { return c.to.DeleteStream(ctx, name) })
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
	}
	return nil
}

// removeFormerPeers removes the servers of earlier attempts whose directories have been emptied, and which have returned
// with new names. They would count toward the quorum forever. It fails until the leader reports none.
func (c *copier) removeFormerPeers(ctx context.Context, peers survey) error {
	leaders := monitor.Collect[server.JSInfo](ctx, c.sys, monitor.Ping("JSZ"), server.JSzOptions{LeaderOnly: true}, 1)
	if len(leaders) == 0 || leaders[0].Data.Meta == nil {
		return errNoLeader
	}
	meta := leaders[0].Data.Meta
	for _, voter := range meta.Replicas {
		// A leader that has just started may not know the name of a live server yet.
		if !slices.Contains(peers.listNames(), voter.Name) && meta.Size > len(peers) && !voter.Current {
			request, _ := json.Marshal(server.JSApiMetaServerRemoveRequest{Peer: voter.Peer}) // It is a plain struct.
			_, err := c.sys.Request(server.JSApiRemoveServer, request, natsio.RequestTimeout)
			return cmp.Or(err, fmt.Errorf("removing the former server %s", voter.Name))
		}
	}
	if meta.Size != len(peers) {
		return fmt.Errorf("the cluster has %d voting members instead of %d", meta.Size, len(peers))
	}
	return nil
}

// copyStream pipes a snapshot into the cluster. A temporary file would expose the content of an encrypted directory.
func (c *copier) copyStream(ctx context.Context, stream server.StreamDetail) (err error) {
	config := *stream.Config
	config.Replicas = grownReplicas
	var info snapshot.Info
	if info.Config, err = json.Marshal(config); err != nil {
		return err
	}
	if info.State, err = json.Marshal(stream.State); err != nil {
		return err
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, w := io.Pipe()
	defer r.Close()
	sending.Go(func() {
		_, err := snapshot.Receive(ctx, c.from, stream.Name, w)
		_ = w.CloseWithError(err)
		// Restore would wait forever for the last response of a server that has crashed.
		natsio.Sleep(ctx, stallTimeout)
		cancel()
	})
	return snapshot.Restore(ctx, c.to.Conn(), info, r)
}

// awaitReplicas waits for as long as the replicas make progress.
func (c *copier) awaitReplicas(ctx context.Context) error {
	seen := map[string]bool{}
	var progressed time.Time
	for {
		lack := c.compareWith(ctx, c.original)
		switch {
		case lack == "":
			return nil
		case !seen[lack]:
			seen[lack] = true
			progressed = time.Now()
		case time.Since(progressed) > stallTimeout:
			return errors.New(lack)
		}
		if err := c.pause(ctx, lack); err != nil {
			return errors.New(lack)
		}
	}
}

// requestSync repeats its request with a growing timeout, because a server that crashes does not respond.
func (c *copier) requestSync(ctx context.Context, name string) error {
	for timeout := natsio.RequestTimeout; ; timeout *= 2 {
		limited, cancel := context.WithTimeout(ctx, timeout)
		response, err := c.sys.RequestWithContext(limited, wire.GrowthSync(name), nil)
		cancel()
		switch {
		case err == nil && len(response.Data) > 0:
			return errors.New(string(response.Data))
		case !errors.Is(err, context.DeadlineExceeded), timeout >= syncTimeout:
			return err
		}
	}
}
