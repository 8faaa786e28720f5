package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/embedded/internal/snapshot"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
)

const (
	maxReplicas = 5
	// progressEntries is the number of messages between two reports.
	progressEntries = 256
	// nats-server caches the writes of the last 10 s. They stay within a third of its memory if filling that takes this long.
	secondsPerMemory = 30

	// A cluster refuses to place a stream on a server until its leader has had a report from that server.
	reportTimeout     = 15 * time.Second
	membershipTimeout = 3 * time.Second
	placementInterval = 250 * time.Millisecond
)

// These are error codes of JetStream.
const (
	codeAccountResources jetstream.ErrorCode = 10002
	codeNoPeers          jetstream.ErrorCode = 10005
	codeStorageResources jetstream.ErrorCode = 10047
	codeNotClustered     jetstream.ErrorCode = 10074
	codeNoTier           jetstream.ErrorCode = 10120
	codeConsumerReplicas jetstream.ErrorCode = 10134
)

// Progress describes a running backup or restore. It has the fields of admin.BackupProgress.
type Progress struct {
	Step         string
	Bytes, Total uint64
	Retrying     error
}

// Target describes the servers that receive the data.
type Target struct {
	Conn *nats.Conn
	// Servers is set for embedded servers that are closed to clients, and restart afterwards. It is their number.
	Servers int
	// System is a connection to the system account of those servers, if they are clustered.
	System *nats.Conn
	// Check describes what else the servers lack when the replicas are complete, or returns "". It may be nil.
	Check func(context.Context) string
	// Report is called on the goroutine of the caller. It may be nil.
	Report func(Progress)
}

// Loader loads one Source. It remembers the streams that it has loaded, so that another attempt continues with the rest.
type Loader struct {
	source    Source
	target    Target
	placement placement
	loaded    map[string]*loadedStream
	progress  Progress
	memory    int64 // of the smallest server, or 0 if unknown
}

// NewLoader returns a Loader that has not loaded anything.
func NewLoader(source Source, target Target) *Loader {
	l := &Loader{source: source, target: target, loaded: map[string]*loadedStream{}}
	l.placement = placement{maxReplicas: maxReplicas, mayRaise: !source.IsClustered}
	if target.Servers > 0 {
		l.placement.maxReplicas = min(target.Servers, maxReplicas)
		l.placement.needsDisk = true
	}
	for _, s := range source.Streams {
		l.progress.Total += s.State.Bytes
	}
	return l
}

// HasLoaded reports whether the next attempt relies on the stream that the servers have under a name.
func (l *Loader) HasLoaded(name string) bool { return l.loaded[name] != nil }

// Forget makes the next attempt load all streams again. The caller must delete them first.
func (l *Loader) Forget() { clear(l.loaded) }

// Attempt loads the streams that are left, and returns once all replicas are complete and synced. The error wraps
// ErrIncomplete if all streams are loaded, but their replicas make no progress.
func (l *Loader) Attempt(ctx context.Context) error {
	if err := l.loadAll(ctx); err != nil {
		return err
	}
	return l.replicate(ctx)
}

// streamError is the failure to load one stream.
type streamError struct {
	stream string
	err    error
}

func (e *streamError) Error() string { return fmt.Sprintf("stream %s: %v", e.stream, e.err) }
func (e *streamError) Unwrap() error { return e.err }

func (l *Loader) loadAll(ctx context.Context) error {
	connected, ok := provision.ConnectedServer(l.target.Conn)
	if !ok {
		return nats.ErrDisconnected
	}
	if !connected.Clustered {
		l.placement.maxReplicas = 1
	}
	l.memory = read.Capacity(ctx, l.target.Conn).Memory
	var done uint64
	for _, s := range l.source.Streams {
		l.progress.Bytes = done
		if !l.HasLoaded(s.Name) {
			l.beginStep("restoring " + s.Name)
			if err := l.placeStream(ctx, s); err != nil {
				return &streamError{s.Name, err}
			}
		}
		done += s.State.Bytes
	}
	l.progress.Bytes = done
	return nil
}

// placeStream loads a stream with as many of its replicas as the servers allow.
func (l *Loader) placeStream(ctx context.Context, s Stream) error {
	for began := time.Now(); ; {
		err := l.loadStream(ctx, s)
		if err == nil {
			return nil
		}
		if time.Since(began) < choosePlacementTimeout(err) && natsio.Sleep(ctx, placementInterval) {
			continue
		}
		lowered := lowerPlacement(l.placement, s, err)
		if l.target.Servers > 0 || lowered.countReplicas(s) == l.placement.countReplicas(s) {
			return err
		}
		l.placement = lowered
		l.reportRetry(fmt.Errorf("stream %s gets %d replicas, because NATS refuses more: %w", s.Name, lowered.countReplicas(s), err))
	}
}

// choosePlacementTimeout returns for how long after a start or an election a healthy cluster can refuse a stream with err.
func choosePlacementTimeout(err error) time.Duration {
	switch {
	case natsio.Code(err) != codeNoPeers:
		return 0
	case natsimpl.IsPeerOffline(err), natsimpl.IsPeerUnreported(err):
		return reportTimeout
	}
	return membershipTimeout
}

// lowerPlacement returns what remains possible after a refusal. A client cannot ask how many servers a cluster has.
func lowerPlacement(p placement, s Stream, refusal error) placement {
	switch natsio.Code(refusal) {
	case codeNotClustered: // A single server with a leaf node reports a cluster name.
		p.maxReplicas = 1
	case codeNoPeers:
		if natsimpl.HasPlacementReason(refusal) {
			p.mayRaise = false
		} else {
			p.maxReplicas = max(p.countReplicas(s)-1, 1)
		}
	case codeAccountResources, codeStorageResources, codeNoTier:
		p.mayRaise = false
	case codeRestoreFailed: // The consumers in a snapshot of nats-server 2.14 keep their number of replicas.
		if strings.Contains(refusal.Error(), fmt.Sprintf("(%d)", codeConsumerReplicas)) {
			p.mayRaise = false
		}
	}
	return p
}

func (l *Loader) loadStream(ctx context.Context, s Stream) error {
	config, err := l.placement.adaptConfig(s, l.source.Lineage)
	if err != nil {
		return err
	}
	loaded := &loadedStream{replicas: l.placement.countReplicas(s), lastSeq: s.State.LastSeq, at: time.Now()}
	if s.open == nil {
		loaded.lastSeq = 0 // A stream that exists already keeps its sequence.
		err = snapshot.Create(ctx, l.target.Conn, s.Name, config)
	} else {
		err = l.uploadStream(ctx, s, snapshot.Info{Config: config, State: s.info.State}, loaded)
	}
	if err == nil {
		l.loaded[s.Name] = loaded
	}
	return err
}

func (l *Loader) uploadStream(ctx context.Context, s Stream, info snapshot.Info, loaded *loadedStream) error {
	before := l.progress.Bytes
	var entries uint64
	edit := func(e *snapshot.Entry) error {
		entries++
		if entries%progressEntries == 0 {
			share := min(float64(entries)/float64(max(s.State.Msgs, 1)), 1)
			l.progress.Bytes = before + uint64(share*float64(s.State.Bytes))
			l.report(l.progress)
		}
		return loaded.adaptConsumer(s, e)
	}
	sentRaw := func(bytes int) {
		l.progress.Bytes = min(l.progress.Bytes+uint64(bytes), before+s.State.Bytes)
		l.report(l.progress)
	}
	err := snapshot.Restore(ctx, l.target.Conn, snapshot.Upload{
		Name:           s.Name,
		Info:           info,
		Open:           s.open,
		Edit:           edit,
		SentRaw:        sentRaw,
		BytesPerSecond: l.memory / secondsPerMemory,
	})
	l.progress.Bytes = before
	return explainOldServer(l.target.Conn, err)
}

// explainOldServer adds advice to the error of a server that takes a snapshot for a tar archive.
func explainOldServer(nc *nats.Conn, err error) error {
	version := nc.ConnectedServerVersion()
	if _, isRefusal := errors.AsType[*jetstream.APIError](err); isRefusal && strings.HasPrefix(version, "2.14.") {
		return fmt.Errorf("%w (if the backup is from nats-server 2.15, upgrade this server from %s)", err, version)
	}
	return err
}

func (l *Loader) beginStep(step string) {
	l.progress.Step = step
	l.report(l.progress)
}

func (l *Loader) reportRetry(why error) {
	p := l.progress
	p.Retrying = why
	l.report(p)
}

func (l *Loader) report(p Progress) {
	if l.target.Report != nil {
		l.target.Report(p)
	}
}
