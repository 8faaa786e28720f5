package natsconn

import (
	"log/slog"
	"strings"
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
