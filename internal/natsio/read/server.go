package read

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"time"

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

// capacityWait is how long Capacity waits for the peers of the connected server, one of which may be down.
const capacityWait = 250 * time.Millisecond

// ServerCapacity is what embedded servers announce about their machines, in bytes. A field is 0 if it is unknown.
type ServerCapacity struct{ Disk, Memory int64 }

// include lowers c to the capacity in the metadata of a server.
func (c *ServerCapacity) include(metadata map[string]string) {
	for key, field := range map[string]*int64{wire.MetadataDisk: &c.Disk, wire.MetadataMemory: &c.Memory} {
		if n, _ := strconv.ParseInt(metadata[key], 10, 64); n > 0 {
			*field = min(cmp.Or(*field, n), n)
		}
	}
}

// Capacity returns the smallest disk and memory among the embedded servers that reply.
func Capacity(ctx context.Context, nc *nats.Conn) (c ServerCapacity) {
	connected, _ := access.DescribeUser(ctx, nc)
	if c.include(connected.ServerMetadata); c.Disk == 0 || !access.MayPublish(ctx, nc, wire.PingServersSubject) {
		return c
	}
	ctx, cancel := context.WithTimeout(ctx, capacityWait)
	defer cancel()
	request := &nats.Msg{Subject: wire.PingServersSubject, Data: []byte(wire.PingServersRequest)}
	_ = natsio.CollectReplies(ctx, nc, request, func(m *nats.Msg) bool { // It always ends with the timeout.
		var reply struct {
			Server struct{ Metadata map[string]string }
		}
		if json.Unmarshal(m.Data, &reply) == nil {
			c.include(reply.Server.Metadata)
		}
		return true
	})
	return c
}
