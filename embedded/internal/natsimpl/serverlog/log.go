// Package serverlog adapts the log of nats-server to slog.
package serverlog

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/failure"
)

// Log implements server.Logger. It also captures fatal errors, on which the default logger would exit the process.
type Log struct {
	// OnNotice gets every notice. It must be set before the server starts.
	OnNotice func(format string, args []any)
	// IsStopping is set once the server has begun to shut down.
	IsStopping atomic.Bool
	// HasNewError is set by every error, for whoever clears it.
	HasNewError atomic.Bool
	// Fatal receives the first fatal error.
	Fatal chan error

	log           *slog.Logger
	loud          *slog.Logger // for warnings that must not be discarded
	countPeers    func() int   // those that are connected
	refusals      sync.Map     // when each reason for a refused route was last logged
	lastRefusal   atomic.Pointer[string]
	plaintext     bool                   // A configured user has a password that is not hashed.
	lastPeerError atomic.Pointer[string] // the latest error that concerns a peer
	routeErrors   sync.Map               // when each failure to connect to a peer last occurred
}

// New returns the log of a server that has the given users, apart from its internal ones.
func New(log, loud *slog.Logger, users []*server.User) *Log {
	isPlaintext := func(u *server.User) bool { return !strings.HasPrefix(u.Password, "$2") }
	return &Log{
		OnNotice: func(string, []any) {}, Fatal: make(chan error, 1),
		log: log, loud: loud, countPeers: func() int { return 0 }, plaintext: slices.ContainsFunc(users, isPlaintext),
	}
}

// Attach makes l the logger of a server that has not started yet.
func (l *Log) Attach(srv *server.Server) {
	l.countPeers = srv.NumRemotes
	srv.SetLoggerV2(l, l.log.Enabled(context.Background(), slog.LevelDebug), false, false)
}

func (l *Log) logAtLevel(level slog.Level, format string, args []any) {
	if !l.log.Enabled(context.Background(), level) {
		return
	}
	l.log.Log(context.Background(), level, "nats-server: "+strings.TrimSpace(fmt.Sprintf(format, args...)))
}

// Noticef logs at NoticeLevel.
func (l *Log) Noticef(format string, args ...any) {
	l.OnNotice(format, args)
	l.logAtLevel(NoticeLevel, format, args)
}

// Tracef logs at the debug level.
func (l *Log) Tracef(format string, args ...any) { l.logAtLevel(slog.LevelDebug, format, args) }

// Warnf drops the warning about plaintext passwords if it concerns only the server's internal users, whose passwords
// are random and change on every start.
func (l *Log) Warnf(format string, args ...any) {
	if strings.HasPrefix(format, "Plaintext passwords") && !l.plaintext {
		return
	}
	level := chooseLevel(fmt.Sprintf(format, args...), slog.LevelWarn)
	if l.isHandover(format) {
		level = NoticeLevel
	}
	l.logAtLevel(level, format, args)
}

// Debugf drops the attempts to connect to an unreachable peer, of which there are four per second.
func (l *Log) Debugf(format string, args ...any) {
	if !strings.Contains(format, routeAttemptText) {
		l.logAtLevel(slog.LevelDebug, format, args)
	}
}

// routeAttemptText occurs in the messages about attempts to connect to a peer, which begin with "Trying" or "Error
// trying".
const routeAttemptText = "rying to connect to route"

// isRepeatedRouteError reports whether text repeats a recent failure to connect to a peer. nats-server keeps four
// connections to each peer, and each one reports the same failure.
func (l *Log) isRepeatedRouteError(text string) bool {
	if !strings.Contains(text, routeAttemptText) {
		return false
	}
	before, ok := l.routeErrors.Swap(text, time.Now())
	l.routeErrors.Range(func(text, at any) bool { // The texts count the attempts.
		if time.Since(at.(time.Time)) > time.Minute {
			l.routeErrors.Delete(text)
		}
		return true
	})
	return ok && time.Since(before.(time.Time)) < time.Minute
}

// Errorf also remembers the latest error that concerns a peer, for DescribePeerError.
func (l *Log) Errorf(format string, args ...any) {
	l.HasNewError.Store(true)
	text := fmt.Sprintf(format, args...)
	if !l.isRepeatedRouteError(text) {
		l.logAtLevel(chooseLevel(text, slog.LevelError), format, args)
	}
	if strings.HasSuffix(text, "handshake error: EOF") { // This is a port probe, such as that of diagnosePeers.
		return
	}
	if slices.ContainsFunc(peerErrorTexts, func(t string) bool { return strings.Contains(text, t) }) {
		l.lastPeerError.Store(&text)
	}
}

// peerErrorTexts identify the errors about peers that an operator can fix.
var peerErrorTexts = []string{"duplicate name", "route:", "Authorization", "cluster name", "TLS route"}

// ReportRefusal logs why a route was refused, at most once a minute. nats-server only reports a failed authentication.
func (l *Log) ReportRefusal(addr, reason string) {
	l.lastRefusal.Store(&reason)
	if last, ok := l.refusals.Load(reason); !ok || time.Since(last.(time.Time)) > time.Minute {
		l.refusals.Store(reason, time.Now())
		l.loud.Error("a route to another server was refused", "addr", addr, "why", reason)
	}
}

// DescribePeerError returns the latest errors that concern a peer as a suffix for another message, or "".
func (l *Log) DescribePeerError() string {
	return describeCause("the last error of nats-server", l.lastPeerError.Load()) +
		describeCause("a route was refused", l.lastRefusal.Load())
}

func describeCause(label string, text *string) string {
	if text == nil {
		return ""
	}
	hint := ""
	if strings.Contains(*text, "duplicate name") {
		hint = ": give each server a Name and an empty Dir of its own"
	}
	return "; " + label + ": " + *text + hint
}

// Fatalf records the first fatal error, which wraps the errors among args.
func (l *Log) Fatalf(format string, args ...any) {
	l.logAtLevel(slog.LevelError, format, args)
	err := failure.Errorf(failure.ErrFailed, format, args...)
	for _, arg := range args {
		if cause, ok := arg.(error); ok {
			err = failure.Wrap(cause, err)
		}
	}
	l.Fail(err)
}

// Fail records a fatal error, unless there is one already.
func (l *Log) Fail(err error) {
	select {
	case l.Fatal <- err:
	default:
	}
}

// TakeFatalError returns the recorded fatal error, or nil. It returns each error only once.
func (l *Log) TakeFatalError() error {
	select {
	case err := <-l.Fatal:
		return err
	default:
		return nil
	}
}
