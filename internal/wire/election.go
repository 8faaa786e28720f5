package wire

import "time"

// MetadataElectionTimeout is the key of the server metadata in which an embedded server announces the Raft election timeout
// that it has set. The value is a Go duration.
const MetadataElectionTimeout = "catga.election-timeout"

// Readers rely on these bounds of the election timeout for a server that they cannot ask, so no release may widen them.
const (
	// ShortestElectionTimeout leaves time for an election, which takes a round trip and several disk syncs. With half of
	// it, elections on an overloaded machine time out and restart for many seconds.
	ShortestElectionTimeout = 500 * time.Millisecond
	// StockElectionTimeout is the timeout of an unmodified nats-server, and the longest of an embedded one.
	StockElectionTimeout = 4 * time.Second
)

// ElectionTimeoutOf returns the election timeout of the server with the given metadata.
func ElectionTimeoutOf(metadata map[string]string) time.Duration {
	timeout, err := time.ParseDuration(metadata[MetadataElectionTimeout])
	if err != nil || timeout <= 0 {
		return StockElectionTimeout
	}
	return timeout
}

// IsEmbeddedServer reports whether server metadata belongs to an embedded server, whose election timeout is configurable.
func IsEmbeddedServer(metadata map[string]string) bool {
	return metadata[MetadataListsClosed] != "" || metadata[MetadataElectionTimeout] != ""
}
