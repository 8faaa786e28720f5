package natsconn

import (
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

func TestLogTo(t *testing.T) {
	natstest.Scenario(t)
	s := listen(t, server.Options{Users: []*server.User{{
		Username: "u", Password: "p", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"secret"}}},
	}}})
	proxy := natstest.NewProxy(t, s.ClientURL())
	lines := make(logLines, 10)
	nc := connect(t, proxy.URL(), nats.UserInfo("u", "p"), nats.IgnoreDiscoveredServers(), LogTo(slog.New(slog.NewTextHandler(lines, nil))))
	for range 3 { // the same error is logged once
		if err := nc.Publish("secret", nil); err != nil {
			t.Error(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Error(err)
	}
	proxy.Drop()
	for _, want := range []string{
		`msg="NATS reports an error" err="nats: permissions violation: Permissions Violation for Publish to \"secret\""`,
		`msg="the connection to NATS is lost" err=`,
		`msg="the connection to NATS is back" server=` + s.Name(),
	} {
		if got := <-lines; !strings.Contains(got, want) {
			t.Errorf("the log says %s, want %s", got, want)
		}
	}
}

func TestAnnouncedShutdownIsNoWarning(t *testing.T) {
	natstest.Scenario(t)
	s := listen(t, server.Options{LameDuckDuration: time.Second, LameDuckGracePeriod: -100 * time.Millisecond})
	lines := make(logLines, 10)
	connect(t, s.ClientURL(), LogTo(slog.New(slog.NewTextHandler(lines, nil))))
	s.LameDuckShutdown()
	if got := <-lines; !strings.Contains(got, `level=INFO msg="the NATS server is shutting down`) {
		t.Error("the log says", got)
	}
}

func TestFailedWriteIsAWarningUnlessTheShutdownIsAnnounced(t *testing.T) {
	brokenPipe := &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
	for _, test := range []struct {
		name        string
		isAnnounced bool
		err         error
		wantWarning bool
	}{
		{"announced", true, brokenPipe, false},
		{"unannounced", false, brokenPipe, true},
		{"another error", true, nats.ErrSlowConsumer, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			var log strings.Builder
			var options nats.Options
			if err := LogTo(slog.New(slog.NewTextHandler(&log, nil)))(&options); err != nil {
				t.Fatal(err)
			}

			// nats.go makes these calls if it writes to a closed socket before it reads from it.
			if test.isAnnounced {
				options.LameDuckModeHandler(nil)
			}
			options.AsyncErrorCB(nil, nil, test.err)

			if strings.Contains(log.String(), "level=WARN") != test.wantWarning {
				t.Errorf("the log says %q", log.String())
			}
		})
	}
}

// logLines receives the lines of a log.
type logLines chan string

func (l logLines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestHandlersAfterLogToWin(t *testing.T) {
	natstest.Scenario(t)
	s := listen(t, server.Options{})
	nc := connect(t, s.ClientURL(), LogTo(slog.New(slog.DiscardHandler)), nats.ReconnectHandler(nil), nats.DisconnectErrHandler(nil))
	if nc.ReconnectHandler() != nil || nc.DisconnectErrHandler() != nil {
		t.Error("the handlers of LogTo replace later ones")
	}
}
