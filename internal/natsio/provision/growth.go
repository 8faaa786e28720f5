package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// A stream that has started below its default size is enlarged by its writers, so an idle cluster makes no request for that.

const (
	// stepTimeout limits an attempt to give a stream one larger size.
	stepTimeout = natsio.RequestTimeout
	// stepInterval is the least time between two steps. By then, the other nodes have given up their attempts at the
	// previous step, which would shrink the stream if they were applied after the next one.
	stepInterval = stepTimeout

	// A stream that cannot grow is tried again with exponential backoff.
	firstGrowthBackoff, maxGrowthBackoff = time.Second, time.Minute

	// electionWait is how long a write that does not fit waits for further attempts after an outage has failed a step. NATS
	// changes no stream while it elects its meta leader, although the stream itself can accept writes.
	electionWait = 15 * time.Second

	// capacityWait is short because a write is waiting. The target of a stream already fits the servers that it began on.
	capacityWait = 50 * time.Millisecond

	// storedOverhead is about what a batch and the server add to a message.
	storedOverhead = 100
)

// growingStreams holds the streams that the nodes of a connection may enlarge.
type growingStreams struct {
	clusters sync.Map // a weak.Pointer[slog.Logger] for each wire.Cluster whose streams may grow
	streams  sync.Map // a *growingStream by name
	isUsed   atomic.Bool
}

// growingStream is one connection's view of a stream that may grow.
type growingStream struct {
	cluster wire.Cluster
	name    string

	permit  flight.Limiter[struct{}] // One writer at a time reads and enlarges the stream.
	attempt context.Context          // It is done when the latest attempt at a step has ended. The permit guards it.

	mu      sync.Mutex
	gauge   gauge
	size    int64
	stepAt  time.Time // see lastStep
	steps   int       // How often a reading has shown a step. Those of concurrent nodes can lower a size, or repeat it.
	seenAt  time.Time // when the latest step was first seen
	backoff time.Duration
	retryAt time.Time
	// outageEnd is the end of the electionWait, or zero unless an outage has failed the last step.
	outageEnd time.Time
}

// AllowGrowth lets the writes of a connection enlarge the streams of a cluster. That includes those that the connection
// never provisions, because another node has created them on first use. Growth is reported to the last log that is not nil,
// for as long as the caller keeps that log, and otherwise to [slog.Default].
func AllowGrowth(nc *nats.Conn, cluster wire.Cluster, log *slog.Logger) {
	all := natsio.StateOf[growingStreams](nc)
	ref := weak.Make(log) // The handler of a log can refer to the connection.
	if log == nil {
		all.clusters.LoadOrStore(cluster, ref)
		return
	}
	all.clusters.Store(cluster, ref)
}

func (s *growingStream) logger(nc *nats.Conn) *slog.Logger {
	log, _ := natsio.StateOf[growingStreams](nc).clusters.Load(s.cluster)
	return cmp.Or(log.(weak.Pointer[slog.Logger]).Value(), slog.Default()) //nolint:forbidigo // The configured logger is gone.
}

// watchGrowth takes a reading of a stream. It returns nil unless the connection may enlarge that stream.
func watchGrowth(nc *nats.Conn, info *jetstream.StreamInfo, incoming int64) (*growingStream, pressure) {
	name := info.Config.Name
	s := findGrowingStream(nc, func() string { return name })
	if s == nil && MayGrow(info.Config) {
		s = natsio.StateOf[growingStreams](nc).add(name)
	}
	if s == nil {
		return nil, pressure{}
	}
	return s, s.observe(nc, info, incoming)
}

// add returns nil unless a stream belongs to one of the allowed clusters.
func (all *growingStreams) add(name string) *growingStream {
	for key := range all.clusters.Range {
		cluster := key.(wire.Cluster)
		if _, isOurs := cluster.LookupStream(name); !isOurs {
			continue
		}

		s, _ := all.streams.LoadOrStore(name, &growingStream{cluster: cluster, name: name})
		all.isUsed.Store(true)
		return s.(*growingStream)
	}
	return nil
}

func findGrowingStream(nc *nats.Conn, name func() string) *growingStream {
	all := natsio.StateOf[growingStreams](nc)
	if !all.isUsed.Load() {
		return nil
	}

	s, _ := all.streams.Load(name())
	found, _ := s.(*growingStream)
	return found
}

// A Write is a write in flight, for which [BeginWrite] has made space.
type Write struct {
	stream *growingStream // nil if it does not grow
	bytes  int64
	steps  int // that were known when the write was sent
}

// BeginWrite enlarges the stream of some messages if they would nearly fill it. It returns early if ctx is done. The caller
// must call [Write.End].
func BeginWrite(ctx context.Context, nc *nats.Conn, ms ...*nats.Msg) Write {
	s := findGrowingStream(nc, func() string { return wire.StreamOfSubject(ms[0].Subject) })
	if s == nil {
		return Write{}
	}

	w := Write{stream: s, bytes: estimateSize(ms)}
	s.mu.Lock()
	s.gauge.begin(w.bytes, len(ms))
	s.mu.Unlock()

	if s.needsReading() {
		_, _ = s.check(ctx, nc, 0, s.needsReading) // The write reports the same failure, or a full stream.
	}

	w.steps = s.countSteps()
	return w
}

// GrowAfterRefusal reports whether a write has found its stream full, and the stream has grown since, so that it is worth
// repeating. Each node counts only its own writes in flight, so several together can overrun a size. Call it after [Write.End].
func (w Write) GrowAfterRefusal(ctx context.Context, nc *nats.Conn, err error) bool {
	if w.stream == nil || natsio.FullnessOf(err) != natsio.StreamFull || natsio.MayBeStored(err) {
		return false
	}

	hasGrown := func() bool { return w.stream.countSteps() > w.steps }
	needsStep := func() bool { return !hasGrown() && w.stream.mayTryStep() }
	_, _ = w.stream.check(ctx, nc, w.bytes, needsStep) // The caller reports the refusal.

	// If the step outlasts the attempt, the repeat times out, which callers retry. They would not retry a refusal.
	isCutShort := ctx.Err() != nil && needsStep()
	return hasGrown() || isCutShort
}

func (s *growingStream) countSteps() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.steps
}

// End takes the outcome of a write: the sequence of its last message, or 0 and an error.
func (w Write) End(seq uint64, err error) {
	if w.stream == nil {
		return
	}

	w.stream.mu.Lock()
	defer w.stream.mu.Unlock()
	w.stream.gauge.end(w.bytes, seq)
	if natsio.FullnessOf(err) == natsio.StreamFull { // Writers that cannot enlarge the stream have filled it.
		w.stream.gauge.allowance = 0
	}
}

func estimateSize(ms []*nats.Msg) int64 {
	size := 0
	for _, m := range ms {
		size += len(m.Subject) + len(m.Data) + storedOverhead
		for name, values := range m.Header {
			for _, value := range values {
				size += len(name) + len(value)
			}
		}
	}
	return int64(size)
}

// MakeSpace is for callers that refuse writes or forget finished work before a stream is full. It takes their reading of the
// stream, and enlarges it if incoming bytes would nearly fill it. It returns the latest reading, and fails only if ctx
// is done.
func MakeSpace(ctx context.Context, nc *nats.Conn, info *jetstream.StreamInfo, incoming int64) (*jetstream.StreamInfo, error) {
	s, p := watchGrowth(nc, info, incoming)
	if !p.isDue {
		return info, nil
	}

	latest, err := s.check(ctx, nc, incoming, func() bool { return true })
	if err != nil && ctx.Err() != nil {
		return nil, outcome.Ended(ctx)
	}
	return cmp.Or(latest, info), nil
}

func (s *growingStream) needsReading() bool {
	s.mu.Lock()
	isOutdated := s.gauge.needsReading()
	s.mu.Unlock()

	return isOutdated && s.mayTryStep()
}

// mayTryStep returns false during the backoff after a failed step, unless writes are waiting for an election.
func (s *growingStream) mayTryStep() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	return !now.Before(s.retryAt) || now.Before(s.outageEnd)
}

// pressure is the conclusion from a reading.
type pressure struct {
	used            int64 // including the writes that have not arrived
	isDue, isUrgent bool
	fits            bool          // The writes would be stored without another step.
	wasRefused      bool          // The last step was refused, so the next one is likely to fail too.
	wait            time.Duration // until the next step is allowed
}

// observe takes a reading of the stream.
func (s *growingStream) observe(nc *nats.Conn, info *jetstream.StreamInfo, incoming int64) pressure {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	stepAt := lastStep(info.Config)
	if info.Config.MaxBytes != s.size || !stepAt.Equal(s.stepAt) {
		s.size = info.Config.MaxBytes
		s.stepAt = stepAt
		s.steps++
		s.seenAt = now
		s.backoff = 0
		s.retryAt = now
		s.outageEnd = time.Time{}
	}
	if !MayGrow(info.Config) {
		natsio.StateOf[growingStreams](nc).streams.CompareAndDelete(s.name, s)
		return pressure{}
	}

	used := int64(info.State.Bytes) + max(incoming, s.gauge.inFlight)
	s.gauge.record(info, used)
	age := max(now.Sub(s.seenAt), info.TimeStamp.Sub(stepAt)) // The clocks of two servers can differ.
	fits := used <= level(info.Config, fullParts)
	awaitsRetry := !fits && now.Before(s.outageEnd)
	return pressure{
		used:       used,
		isDue:      used > level(info.Config, dueParts) && (!now.Before(s.retryAt) || awaitsRetry),
		isUrgent:   used > level(info.Config, urgentParts),
		fits:       fits,
		wasRefused: s.backoff > 0 && s.outageEnd.IsZero(),
		wait:       max(stepInterval-max(age, 0), s.retryAt.Sub(now)),
	}
}

// check reads the stream and enlarges it as needed, unless another writer has made that needless meanwhile. It returns the
// latest reading, which may be nil.
func (s *growingStream) check(ctx context.Context, nc *nats.Conn, incoming int64, isNeeded func() bool) (*jetstream.StreamInfo, error) {
	release, err := s.permit.Acquire(ctx, struct{}{})
	if err != nil {
		return nil, err
	}
	defer release()

	js, err := jetstream.New(nc)
	if err != nil || !isNeeded() {
		return nil, err
	}

	for {
		request, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		info, err := read.PeekInfo(request, js, s.name)
		cancel()
		if err != nil {
			return nil, err
		}

		p := s.observe(nc, info, incoming)
		if !p.isDue || p.wait > 0 && !p.isUrgent {
			return info, nil
		}
		if !s.awaitStep(ctx, js, info, p) {
			return info, ctx.Err()
		}
	}
}

// awaitStep waits until a step is allowed, or has been tried. It returns false if the writer has no time for that. A write
// that fits keeps half of its time, and all of it after a refusal.
func (s *growingStream) awaitStep(ctx context.Context, js jetstream.JetStream, info *jetstream.StreamInfo, p pressure) bool {
	if deadline, ok := ctx.Deadline(); ok && p.fits {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	if p.wait > 0 {
		return natsio.Sleep(ctx, p.wait)
	}

	if s.attempt == nil || s.attempt.Err() != nil {
		s.attempt = s.startStep(ctx, js, info, p.used)
	}
	if p.fits && p.wasRefused {
		return false
	}

	select {
	case <-s.attempt.Done():
		return true
	case <-ctx.Done():
		return false
	}
}

// startStep returns a context that is done when the attempt has ended. The attempt outlasts its writer, or writers with
// short deadlines would never complete one.
func (s *growingStream) startStep(ctx context.Context, js jetstream.JetStream, info *jetstream.StreamInfo, used int64) context.Context {
	attempt, end := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer end()
		if err := s.enlarge(attempt, js, info, used); err != nil && !js.Conn().IsClosed() {
			s.postpone(js.Conn(), err)
		}
	}()
	return attempt
}

// postpone delays the next attempt after a failure. Only a refusal makes the delay grow, because an outage ends unannounced.
func (s *growingStream) postpone(nc *nats.Conn, err error) {
	isRefusal := errors.Is(err, ErrNoStorage) || errors.Is(err, errServersTooSmall) || natsio.IsPermanent(err)

	s.mu.Lock()
	isFirst := s.backoff == 0
	if isRefusal {
		s.backoff = min(max(2*s.backoff, firstGrowthBackoff), maxGrowthBackoff)
		s.outageEnd = time.Time{}
	} else {
		s.backoff = firstGrowthBackoff
		s.outageEnd = cmp.Or(s.outageEnd, time.Now().Add(electionWait))
	}
	s.retryAt = time.Now().Add(s.backoff)
	size := s.size
	s.mu.Unlock()

	if isFirst {
		s.logger(nc).Warn("a stream is nearly full and cannot grow: give NATS more storage, or set its size with `catga streams set`",
			"stream", s.name, "bytes", size, "err", err)
	}
}

var errServersTooSmall = errors.New("the memory or disk of the smallest server allows no more")

// enlarge takes the largest step that the storage allows. It also returns nil if somebody else has changed the size.
func (s *growingStream) enlarge(ctx context.Context, js jetstream.JetStream, info *jetstream.StreamInfo, used int64) error {
	if subject := "$JS.API.STREAM.UPDATE." + s.name; !access.Allows(ctx, js.Conn(), subject) {
		return fmt.Errorf("%w: allow this NATS user to publish to %s", natsio.ErrDenied, subject)
	}

	brief, cancel := context.WithTimeout(ctx, capacityWait)
	defer cancel()

	named, _ := s.cluster.LookupStream(s.name)
	target := growthTarget(info.Config)
	allowed := fitServers(target, named, read.Capacity(brief, js.Conn()))

	err := errServersTooSmall
	for _, next := range listSteps(info.Config, used, allowed) {
		isOurs := false
		grow := func(have *jetstream.StreamInfo, want *jetstream.StreamConfig) error {
			isOurs = have.Config.MaxBytes == info.Config.MaxBytes && growthTarget(have.Config) == target
			if !isOurs {
				return ErrUnchanged
			}

			setAutomaticSize(want, next.size, target)
			recordStep(want, have.TimeStamp)
			return nil
		}

		attempt, cancel := context.WithTimeout(ctx, stepTimeout)
		_, err = Change{Cluster: s.cluster, Edit: grow, spare: next.spare}.Apply(attempt, js, info)
		cancel()

		if err == nil && isOurs {
			s.logger(js.Conn()).Info("enlarged a stream that was filling up",
				"stream", s.name, "from", info.Config.MaxBytes, "to", next.size)
		}
		if !errors.Is(err, ErrNoStorage) {
			break
		}
	}
	return err
}
