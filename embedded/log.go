package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// serverLog adapts the log of nats-server to slog. It also captures fatal errors, on which the default logger would
// exit the process.
type serverLog struct {
	log           *slog.Logger                    // nil discards the log
	loud          *slog.Logger                    // for warnings that must not be discarded
	onNotice      func(format string, args []any) // nil on a standalone server
	countPeers    func() int                      // those that are connected
	isStopping    atomic.Bool
	hasNewError   atomic.Bool
	refusals      sync.Map // when each reason for a refused route was last logged
	lastRefusal   atomic.Pointer[string]
	plaintext     bool                   // Config.Users contains a password that is not hashed
	fatal         chan error             // the first fatal error
	lastPeerError atomic.Pointer[string] // the latest error that concerns a peer
	routeErrors   sync.Map               // when each failure to connect to a peer last occurred
}

func newServerLog(log *slog.Logger, name string, users []User) *serverLog {
	l := &serverLog{fatal: make(chan error, 1), loud: logOrStderr(log).With("server", name)}
	l.countPeers = func() int { return 0 }
	l.plaintext = slices.ContainsFunc(users, func(u User) bool {
		return u.Password != "" && !strings.HasPrefix(u.Password, "$2")
	})
	if log != nil {
		l.log = log.With("server", name)
	}
	return l
}

// logOrStderr returns log, or a logger for standard error if log is nil. It is for warnings that must not be discarded.
func logOrStderr(log *slog.Logger) *slog.Logger {
	if log == nil {
		return slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	return log
}

func (l *serverLog) isDebugEnabled() bool {
	return l.log != nil && l.log.Enabled(context.Background(), slog.LevelDebug)
}

// warn logs a warning that comes from this package, as opposed to nats-server.
func (l *serverLog) warn(msg string, attrs ...slog.Attr) {
	if l.log != nil {
		l.log.LogAttrs(context.Background(), slog.LevelWarn, msg, attrs...)
	}
}

func (l *serverLog) info(msg string, args ...any) {
	if l.log != nil {
		l.log.Info(msg, args...)
	}
}

func (l *serverLog) logAtLevel(level slog.Level, format string, args []any) {
	if l.log == nil || !l.log.Enabled(context.Background(), level) {
		return
	}
	l.log.Log(context.Background(), level, "nats-server: "+strings.TrimSpace(fmt.Sprintf(format, args...)))
}

// Noticef and the other exported methods implement server.Logger.
func (l *serverLog) Noticef(format string, args ...any) {
	if l.onNotice != nil {
		l.onNotice(format, args)
	}
	l.logAtLevel(noticeLevel, format, args)
}

func (l *serverLog) Tracef(format string, args ...any) { l.logAtLevel(slog.LevelDebug, format, args) }

// Warnf drops the warning about plaintext passwords if it concerns only the server's internal users, whose passwords
// are random and change on every start.
func (l *serverLog) Warnf(format string, args ...any) {
	if strings.HasPrefix(format, "Plaintext passwords") && !l.plaintext {
		return
	}
	level := chooseLevel(fmt.Sprintf(format, args...), slog.LevelWarn)
	if l.isHandover(format) {
		level = noticeLevel
	}
	l.logAtLevel(level, format, args)
}

// Debugf drops the attempts to connect to an unreachable peer, of which there are four per second.
func (l *serverLog) Debugf(format string, args ...any) {
	if !strings.Contains(format, routeAttemptText) {
		l.logAtLevel(slog.LevelDebug, format, args)
	}
}

// routeAttemptText occurs in the messages about attempts to connect to a peer, which begin with "Trying" or "Error
// trying".
const routeAttemptText = "rying to connect to route"

// isRepeatedRouteError reports whether text repeats a recent failure to connect to a peer. nats-server keeps four
// connections to each peer, and each one reports the same failure.
func (l *serverLog) isRepeatedRouteError(text string) bool {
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

// Errorf also remembers the latest error that concerns a peer, for describePeerError.
func (l *serverLog) Errorf(format string, args ...any) {
	l.hasNewError.Store(true)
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

// reportRefusal logs why a route was refused, at most once a minute. nats-server only reports a failed authentication.
func (l *serverLog) reportRefusal(addr, reason string) {
	l.lastRefusal.Store(&reason)
	if last, ok := l.refusals.Load(reason); !ok || time.Since(last.(time.Time)) > time.Minute {
		l.refusals.Store(reason, time.Now())
		l.loud.Error("a route to another server was refused", "addr", addr, "why", reason)
	}
}

// describePeerError returns the latest errors that concern a peer as a suffix for another message, or "".
func (l *serverLog) describePeerError() string {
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
func (l *serverLog) Fatalf(format string, args ...any) {
	l.logAtLevel(slog.LevelError, format, args)
	var errs []error
	for _, a := range args {
		if err, ok := a.(error); ok {
			errs = append(errs, err)
		}
	}
	err := &detailedError{sentinel: ErrFailed, text: fmt.Sprintf(format, args...), causes: []error{errors.Join(errs...)}}
	if len(errs) == 0 {
		err.causes = nil
	}
	l.recordFatalError(err)
}

func (l *serverLog) recordFatalError(err error) {
	select {
	case l.fatal <- err:
	default:
	}
}

// takeFatalError returns the recorded fatal error, or nil. It returns each error only once.
func (l *serverLog) takeFatalError() error {
	select {
	case err := <-l.fatal:
		return err
	default:
		return nil
	}
}
