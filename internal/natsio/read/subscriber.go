package read

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// connzSubject makes every server list its connections that belong to the account of the caller.
const connzSubject = "$SYS.REQ.ACCOUNT.PING.CONNZ"

// LacksSubscriber reports whether the server with the given ID confirms that none of its clients subscribes to subject.
// A no-responders reply does not prove that, because a server that has lost its routes causes one too.
//
// It returns false if the server does not reply before ctx is done, or if the NATS user may not ask.
func LacksSubscriber(ctx context.Context, nc *nats.Conn, server, subject string) (confirmed bool) {
	if !access.MayPublish(ctx, nc, connzSubject) { // A denied request would be logged as a violation.
		return false
	}
	request := &nats.Msg{Subject: connzSubject, Data: fmt.Appendf(nil, `{"filter_subject":%q,"limit":1}`, subject)}
	_ = natsio.CollectReplies(ctx, nc, request, func(m *nats.Msg) bool { // An error confirms nothing.
		var reply struct {
			Server struct{ ID string }
			Data   struct {
				ServerID    string `json:"server_id"` // empty after an error, or if the server does not know the account
				Connections []struct{}
			}
		}
		if json.Unmarshal(m.Data, &reply) != nil {
			return false // There are no responders.
		}
		if reply.Server.ID != server {
			return true
		}
		confirmed = reply.Data.ServerID == server && len(reply.Data.Connections) == 0
		return false
	})
	return confirmed
}
