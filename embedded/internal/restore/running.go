package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/snapshot"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
)

const (
	// maxStreamAttempts allows for elections, each of which aborts the upload that is running.
	maxStreamAttempts = 4
	retryDelay        = time.Second

	codeAssignment    jetstream.ErrorCode = 10048
	codeRestoreFailed jetstream.ErrorCode = 10062
)

// ErrExists means that the servers have a stream of the source already.
var ErrExists = errors.New("it already exists: restore into empty servers, before any node has started")

// Run loads the source into servers that are open to clients, and may have streams of their own. It overwrites none of
// those. If an earlier Run has stopped midway, it continues after the streams that are complete.
func (l *Loader) Run(ctx context.Context) error {
	absent, err := l.inspectTarget(ctx)
	if err != nil {
		return err
	}
	attempts := map[string]int{}
	for {
		err := l.Attempt(ctx)
		failure, ok := errors.AsType[*streamError](err)
		if !ok {
			return err
		}
		exists := natsio.Code(err) == snapshot.CodeExists
		isOwnLeftover := exists && absent[failure.stream] && errors.Is(err, snapshot.ErrUnanswered)
		if exists && !isOwnLeftover {
			return &streamError{failure.stream, fmt.Errorf("%w (%w)", ErrExists, failure.err)}
		}
		attempts[failure.stream]++
		isWorthRetrying := isOwnLeftover || isTransient(err)
		if !isWorthRetrying || attempts[failure.stream] >= maxStreamAttempts || ctx.Err() != nil {
			return err
		}
		l.reportRetry(err)
		if isOwnLeftover {
			_ = snapshot.Delete(ctx, l.target.Conn, failure.stream) // The next attempt reports that it is still there.
		}
		if !natsio.Sleep(ctx, retryDelay) {
			return fmt.Errorf("%w (%w)", err, ctx.Err())
		}
	}
}

// isTransient reports whether an election, a recent start or a pause of the server can explain a failed upload.
func isTransient(err error) bool {
	code := natsio.Code(err)
	return code == codeAssignment || code == codeRestoreFailed || errors.Is(err, snapshot.ErrLostConsumers) ||
		errors.Is(err, nats.ErrNoResponders) || errors.Is(err, context.DeadlineExceeded)
}

// inspectTarget fails if a stream is in the way, before anything is written. It returns the streams that are known not to
// exist. The server refuses to overwrite the others in any case.
func (l *Loader) inspectTarget(ctx context.Context) (absent map[string]bool, _ error) {
	js, _ := jetstream.New(l.target.Conn) // Only options can make it fail.
	absent = map[string]bool{}
	for _, s := range l.source.Streams {
		if !access.Allows(ctx, l.target.Conn, "$JS.API.STREAM.INFO."+s.Name) {
			return absent, nil
		}
		limited, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		info, err := read.CurrentInfo(limited, js, s.Name)
		cancel()
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			absent[s.Name] = true
		case err != nil:
			return absent, ctx.Err()
		case s.open == nil: // It would be created empty, and is kept.
			l.loaded[s.Name] = &loadedStream{replicas: info.Config.Replicas}
		case isCopyOf(s, info.State):
			l.loaded[s.Name] = &loadedStream{replicas: info.Config.Replicas, lastSeq: s.State.LastSeq}
		default:
			return nil, &streamError{s.Name, ErrExists}
		}
	}
	if len(absent) == 0 && len(l.source.Streams) > 0 {
		return nil, &streamError{l.source.Streams[0].Name, ErrExists}
	}
	return absent, nil
}

// isCopyOf reports whether a stream has exactly the messages of s. Sequences begin at the time when a stream was created, so
// unrelated streams of Catga differ even if they are empty.
func isCopyOf(s Stream, state jetstream.StreamState) bool {
	hasSameEnd := s.State.Msgs == 0 || state.LastTime.Equal(s.State.LastTime)
	return state.LastSeq == s.State.LastSeq && state.Msgs == s.State.Msgs && state.Consumers == s.State.Consumers && hasSameEnd
}
