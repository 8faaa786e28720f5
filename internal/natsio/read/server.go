package read

import (
	"context"
	"encoding/json"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// PingServer reports whether the server with the given ID replies before ctx is done. It returns false if the NATS user may
// not ask.
func PingServer(ctx context.Context, nc *nats.Conn, id string) (hasReplied bool) {
	if !access.MayPublish(ctx, nc, wire.PingServersSubject) { // A denied request would be logged as a violation.
		return false
	}
	request := &nats.Msg{Subject: wire.PingServersSubject, Data: []byte(wire.PingServersRequest)}
	_ = natsio.CollectReplies(ctx, nc, request, func(m *nats.Msg) bool { // An error confirms nothing.
		var reply struct{ Server struct{ ID string } }
		if json.Unmarshal(m.Data, &reply) != nil {
			return false // There are no responders.
		}
		hasReplied = reply.Server.ID == id
		return !hasReplied
	})
	return hasReplied
}
