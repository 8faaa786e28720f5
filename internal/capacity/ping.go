package capacity

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// pingTimeout is how long a report waits for a server that does not identify itself.
const pingTimeout = 500 * time.Millisecond

// identity is what a running server says about itself.
type identity struct {
	Name      string `json:"name"`
	Cluster   string `json:"cluster"`
	Version   string `json:"ver"`
	JetStream bool   `json:"jetstream"`

	Metadata map[string]string `json:"metadata"`
}

// pingServers asks all servers to identify themselves. The caller must call collect, which waits for the expected names
// and returns all replies by name. If the NATS user may not ask, only the connected server is known.
func pingServers(ctx context.Context, nc *nats.Conn) (collect func(expected []string) map[string]identity) {
	own := identity{Name: nc.ConnectedServerName(), Version: nc.ConnectedServerVersion()}
	found := map[string]identity{own.Name: own}
	onlyOwn := func([]string) map[string]identity { return found }
	if !access.Allows(ctx, nc, wire.PingServersSubject) {
		return onlyOwn
	}
	replies := make(chan *nats.Msg, 256)
	sub, err := nc.ChanSubscribe(nc.NewInbox(), replies)
	if err != nil {
		return onlyOwn
	}
	_ = nc.PublishRequest(wire.PingServersSubject, sub.Subject, []byte(wire.PingServersRequest)) // An error looks like silence.
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	add := func(m *nats.Msg) {
		var reply struct{ Server identity }
		if json.Unmarshal(m.Data, &reply) == nil {
			found[reply.Server.Name] = reply.Server
		}
	}
	return func(expected []string) map[string]identity {
		defer cancel()
		for !haveAllReplied(found, expected) && ctx.Err() == nil {
			select {
			case m := <-replies:
				add(m)
			case <-ctx.Done():
			}
		}
		_ = sub.Unsubscribe()                                 // It fails only if the connection is closed.
		_ = access.PublishDenied(nc, wire.PingServersSubject) // A denial is remembered, so that it is not repeated.
		for len(replies) > 0 {
			add(<-replies)
		}
		return found
	}
}

// haveAllReplied also counts the servers that the configuration of the others announces, because a new one has no replicas yet.
func haveAllReplied(found map[string]identity, expected []string) bool {
	for _, id := range found {
		if configured, _ := strconv.Atoi(id.Metadata[wire.MetadataServers]); len(found) < configured {
			return false
		}
	}
	return !slices.ContainsFunc(expected, func(name string) bool { return found[name].Name == "" })
}
