package read

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

func TestLacksSubscriberAsksOnlyWithPermission(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t, natstest.ConfigText(`authorization { users: [
		{user: may, password: p, permissions: {publish: ["$SYS.REQ.USER.INFO", "$SYS.REQ.ACCOUNT.PING.CONNZ"]}}
		{user: restricted, password: p, permissions: {publish: ["$SYS.REQ.USER.INFO"]}}
	] }`))
	for user, want := range map[string]bool{"may": true, "restricted": false} {
		nc := natstest.Dial(t, s.URL(), nats.UserInfo(user, "p"))
		if got := LacksSubscriber(t.Context(), nc, nc.ConnectedServerId(), "unused"); got != want || nc.LastError() != nil {
			t.Errorf("%s: got %v, want %v; the connection's last error is %v", user, got, want, nc.LastError())
		}
	}
}
