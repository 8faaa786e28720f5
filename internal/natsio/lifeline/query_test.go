//go:build unix

package lifeline

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/catga/catga-go/internal/natstest"
)

func TestReloadProvesNoExit(t *testing.T) {
	issuer, err := nkeys.CreateAccount()
	if err != nil {
		t.Fatal(err)
	}
	key, _ := issuer.PublicKey()
	const (
		node    = "{user: node, password: p}"
		monitor = "{user: monitor, password: p}"
		auth    = "auth { users: [{user: auth, password: p}] }"
		listed  = "accounts { app { users: [" + node + "," + monitor + "] }, " + auth + " }\n"
		removed = "accounts { app { users: [" + monitor + "] }, " + auth + " }\n"
		moved   = "accounts { app { users: [" + monitor + "] }, other { users: [" + node + "] }, " + auth + " }\n"
		changed = "accounts { app { users: [{user: node, password: q}," + monitor + "] }, " + auth + " }\n"
		deleted = "accounts { other { users: [" + monitor + "] }, " + auth + " }\n"
	)
	callout := fmt.Sprintf("authorization { timeout: 10, auth_callout { issuer: %s, account: auth, auth_users: [auth, monitor] } }", key)
	for name, config := range map[string]struct{ before, after string }{
		"user removed":               {listed, removed},
		"user moved":                 {listed, moved},
		"password changed":           {listed, changed},
		"account removed":            {listed, deleted},
		"callout unchanged":          {removed + callout, removed + callout},
		"account of callout removed": {removed + callout, deleted + callout},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := natstest.Start(t, natstest.ConfigText(config.before))
			dial := func(user string) *nats.Conn {
				return natstest.Dial(t, server.URL(), nats.UserInfo(user, "p"), nats.Timeout(loginTimeout))
			}
			admitAll(t, dial("auth"), issuer)
			line := open(t, dial("node"))
			// The second reload lets the monitor see the connections of an account that was removed.
			for i, text := range []string{config.after, config.before} {
				server.Configure(t, "server_name: "+server.Name()+"\n"+text)
				server.Reload()
				natstest.Eventually(t, "the server has reloaded", func() bool {
					return strings.Count(server.Log(), "Reloaded server configuration") > i
				})
			}
			if config.before != config.after { // Otherwise it depends on the version whether the server drops the clients.
				<-line.Broken
			}
			line.Abort()
			nc := dial("monitor")
			if reasons := awaitEnd(t, nc, line.ID); IsReleased(t.Context(), nc, line.ID) {
				t.Errorf("the reasons %q prove the exit of a running process", reasons)
			}
		})
	}
}

// admitAll runs an auth callout service that puts every client into the account app.
func admitAll(t *testing.T, nc *nats.Conn, issuer nkeys.KeyPair) {
	t.Helper()
	_, err := nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		request, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
		if err != nil {
			return // The login fails, as it does after the errors below.
		}
		user := jwt.NewUserClaims(request.UserNkey)
		user.Audience = "app"
		response := jwt.NewAuthorizationResponseClaims(request.UserNkey)
		response.Audience = request.Server.ID
		response.Jwt, _ = user.Encode(issuer)
		signed, _ := response.Encode(issuer)
		_ = m.Respond([]byte(signed))
	})
	if err := errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
}

// A firewall or a transparent proxy ends both connections in the same way. If pings are due when the server learns of
// that, its writes race with its reads for the resets.
func TestEqualEndingsProveNoExit(t *testing.T) {
	for _, pingInterval := range []string{"100ms", "1m"} {
		t.Run(pingInterval, func(t *testing.T) { testEqualEndings(t, pingInterval) })
	}
}

func testEqualEndings(t *testing.T, pingInterval string) {
	t.Parallel()
	server := natstest.Start(t, natstest.Account(), natstest.ConfigText(fmt.Sprintf("ping_interval: %q, ping_max: 1000", pingInterval)))
	nc := natstest.Dial(t, server.URL())
	lines := make([]*Line, 20)
	for i := range lines {
		lines[i] = open(t, nc)
	}
	server.Pause()
	time.Sleep(300 * time.Millisecond) // Frequent pings become due.
	for i, line := range lines {
		resetsBoth := i > 0
		line.control.dialer.isReleased.Store(resetsBoth)
		line.primary.dialer.isReleased.Store(!resetsBoth)
		line.Abort()
	}
	server.Resume()
	for _, line := range lines {
		if reasons := awaitEnd(t, nc, line.ID); IsReleased(t.Context(), nc, line.ID) {
			t.Errorf("the reasons %q prove the exit of a running process", reasons)
		}
	}
}
