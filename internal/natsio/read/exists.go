package read

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// Only lookUp decides that a stream does not exist. Everything else is a reason to call it:
//
//   - "Stream not found" also comes from a server that is cut off, or that has not yet applied the creation of the stream.
//   - "No responders" also means an election.
//   - Silence takes the place of "no responders" behind a leaf node, and while anyone subscribes to a matching wildcard.

const (
	// lookupDelay is how long a request goes unanswered before its stream is looked up.
	lookupDelay = 50 * time.Millisecond
	// slowPeriod is how long no lookup follows a late reply, so that a slow link or a busy server causes few of them.
	slowPeriod = 5 * time.Second
)

// errNotApplied is transient, and deliberately does not wrap the "not found" that it replaces.
var errNotApplied = errors.New("the NATS servers do not agree yet on which streams and consumers exist")

func isNotFound(err error) bool { return natsio.Code(err) == jetstream.JSErrCodeStreamNotFound }

// lookUp reports whether the stream exists. It returns false only if that is confirmed.
func (r reader) lookUp(ctx context.Context) (exists bool, err error) {
	return r.lookups.Do(ctx, struct{}{}, func() (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		var lease sync.WaitGroup
		defer lease.Wait()
		defer cancel()
		var cutOff error
		if cluster, layout, ok := wire.ParseStream(r.stream); ok && layout.Stream != wire.Members {
			lease.Go(func() { cutOff = ConfirmCluster(ctx, r.nc, cluster) })
		}
		if err := r.askMetaLeader(ctx); !isNotFound(err) {
			return err == nil, err
		}
		lease.Wait()
		return false, cutOff
	})
}

// askMetaLeader returns nil if the stream exists or is being created. The meta leader counts a stream that it has only
// proposed in two requests. That for a consumer that cannot exist is the better one, because no other server answers it.
func (r reader) askMetaLeader(ctx context.Context) error {
	subject := "$JS.API.CONSUMER.INFO." + r.stream + "." + wire.NoConsumer
	// The permissions of a leaf node are unknown to its clients.
	if IsSingleServer(r.nc) || MayCrossLeafNode(r.nc) || !access.MayPublish(ctx, r.nc, subject) {
		subject = r.infoSubject()
	}
	err := natsio.RequestAPI(ctx, r.nc, subject, nil, nil)
	if natsio.Code(err) == jetstream.JSErrCodeConsumerNotFound {
		return nil
	}
	return access.ExplainTimeout(r.nc, err, subject)
}

// ConfirmMissing calls request, which uses the JetStream API of a stream, and repeats it while a server wrongly reports
// that there is no such stream, or no leader. An attempt that is repeated may have taken effect at the leader.
func ConfirmMissing(ctx context.Context, nc *nats.Conn, stream string, request func() error) error {
	return awaitAgreement(ctx, nc, func() error {
		asked := time.Now()
		err := request()
		if natsio.Code(err) == codeNoLeader {
			losses := LossDetectorOf(nc)
			losses.Pacer().RecordNoLeader()

			r := readerOf(nc, stream)
			r.searchFrozen(ctx, time.Since(asked))
			mayBeFrozen := evadeFrozenServer(nc)

			// Every caller retries this error at the pace of a failover, so their backoff in an outage is here.
			natsio.Sleep(ctx, losses.stretchDelay(ctx, 0))
			if mayBeFrozen {
				return r.nameFrozen(fmt.Errorf("%w (%w)", errNotApplied, err))
			}
		}
		if !isNotFound(err) || IsSingleServer(nc) {
			return err
		}
		switch exists, lookupErr := readerOf(nc, stream).lookUp(ctx); {
		case lookupErr != nil:
			return lookupErr
		case exists:
			return fmt.Errorf("stream %s: %w", stream, errNotApplied)
		}
		return err
	})
}

// awaitAgreement repeats ask while it returns errNotApplied, for up to RequestTimeout.
func awaitAgreement(ctx context.Context, nc *nats.Conn, ask func() error) error {
	for start := time.Now(); ; {
		err := ask()
		if !errors.Is(err, errNotApplied) {
			return err
		}
		if time.Since(start) >= natsio.RequestTimeout || !natsio.Sleep(ctx, natsio.PacerOf(nc).Stretch(ctx, natsio.RetryDelay)) {
			return giveUp(ctx, err)
		}
	}
}

// Exists reports whether a stream that allows direct gets exists. Without a quorum, it fails rather than return false.
func Exists(ctx context.Context, nc *nats.Conn, stream string) (bool, error) {
	if exists, err := PeekExists(ctx, nc, stream); exists || err != nil || IsSingleServer(nc) {
		return exists, err
	}
	return readerOf(nc, stream).lookUp(ctx)
}

// PeekExists reports whether a replica of a stream answers direct gets. It suits a poll for a stream that is created on
// first use: unlike a lookup, it does not normally count as an API error of the account if there is none.
func PeekExists(ctx context.Context, nc *nats.Conn, stream string) (bool, error) {
	_, err := readerOf(nc, stream).askReplicas(ctx, Query{Seq: math.MaxInt64})
	if errors.Is(err, errNoReplica) {
		return false, nil
	}
	return err == nil, err
}

// AbortIfMissing calls publish, which writes to a stream. If there is no such stream, it returns
// [jetstream.ErrNoStreamResponse] even where NATS does not report that the write has no responders. While writes
// succeed, it does not prepare for that, so the first one that goes unanswered has to time out and be retried.
func AbortIfMissing(ctx context.Context, nc *nats.Conn, stream string, publish func(context.Context) error) (err error) {
	r := readerOf(nc, stream)
	if time.Now().Before(r.facts().writableUntil) {
		return publish(ctx)
	}
	defer func() {
		if err == nil {
			r.updateFacts(func(o *streamFacts) { o.writableUntil = time.Now().Add(lookupDelay) })
		}
	}()
	return r.explainSilence(ctx, publish, func(ctx context.Context) error {
		// Most late writes are merely slow, and a lookup would count as an API error of the account.
		if _, err := r.peekConfig(ctx); !isNotFound(err) {
			return nil
		}
		if exists, err := r.lookUp(ctx); !exists && err == nil {
			return jetstream.ErrNoStreamResponse
		}
		return nil
	})
}

// checkDirectGets returns errNoReplica if the stream appears to be missing, or not to allow direct gets. That needs no
// confirmation, because the leader is asked next.
func (r reader) checkDirectGets(ctx context.Context) error {
	config, err := r.peekConfig(ctx)
	switch {
	case isNotFound(err):
		return errNoReplica
	case err == nil && !config.AllowDirect:
		r.updateFacts(func(o *streamFacts) {
			o.disabledUntil = time.Now().Add(disabledPeriod)
			o.unusableUntil = o.disabledUntil
		})
		return errNoReplica
	}
	return nil
}

// peekConfig returns the configuration of the stream as any server knows it. Not even its error is confirmed.
func (r reader) peekConfig(ctx context.Context) (jetstream.StreamConfig, error) {
	return r.configReads.Do(ctx, struct{}{}, func() (jetstream.StreamConfig, error) {
		var info jetstream.StreamInfo
		err := natsio.RequestAPI(ctx, r.nc, r.infoSubject(), nil, &info)
		return info.Config, access.ExplainTimeout(r.nc, err, r.infoSubject())
	})
}

// explainSilence calls request and, concurrently, explain if the reply is late. An error of explain says why no reply will
// come, and ends the request.
func (r reader) explainSilence(ctx context.Context, request, explain func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reasons := make(chan error, 1)
	patience := natsio.PacerOf(r.nc).ExtendPatience(ctx, lookupDelay)
	late := time.AfterFunc(max(patience, time.Until(r.facts().slowUntil)), func() {
		defer close(reasons)
		if access.WasDenied(r.nc, r.infoSubject()) {
			return
		}
		if reason := explain(ctx); reason != nil {
			reasons <- reason
			cancel()
		}
	})
	err := request(ctx)
	if late.Stop() {
		return err
	}
	cancel()
	if reason := <-reasons; reason != nil && errors.Is(err, context.Canceled) {
		return reason
	}
	if err == nil {
		r.updateFacts(func(o *streamFacts) { o.slowUntil = time.Now().Add(slowPeriod) })
	}
	return err
}
