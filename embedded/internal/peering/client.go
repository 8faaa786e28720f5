package peering

import (
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

type copyRole struct{ isClient atomic.Bool }

// MarkClientCopy records that nc belongs to a copy of the program whose other copies run the servers.
func MarkClientCopy(nc *nats.Conn) { natsio.StateOf[copyRole](nc).isClient.Store(true) }

// IsClientCopy reports whether MarkClientCopy has been called for nc.
func IsClientCopy(nc *nats.Conn) bool { return natsio.StateOf[copyRole](nc).isClient.Load() }
