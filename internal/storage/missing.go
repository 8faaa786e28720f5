package storage

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
)

// missingMemory is how long a stream counts as missing after the latest operation that has not found it.
const missingMemory = 45 * time.Second

// missingStreams holds when a connection has last missed each stream, by name. It is for streams such as state stores, which
// no layout lists and no node recreates, so that only their users know that they should exist.
type missingStreams struct{ sync.Map }

// NoteMissing remembers the error of an operation if it means that its stream does not exist.
func NoteMissing(nc *nats.Conn, stream string, err error) {
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		natsio.StateOf[missingStreams](nc).Store(stream, time.Now())
	}
}

// ListMissing returns the sorted names of the streams that NoteMissing has recently recorded for a connection.
func ListMissing(nc *nats.Conn) (streams []string) {
	for stream, missed := range natsio.StateOf[missingStreams](nc).Range {
		if time.Since(missed.(time.Time)) < missingMemory {
			streams = append(streams, stream.(string))
		}
	}
	slices.Sort(streams)
	return streams
}
