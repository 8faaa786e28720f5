package wire

// MetadataElectionTimeout is the key of the server metadata in which an embedded server announces a Raft election timeout
// other than that of nats-server. The value is a Go duration.
const MetadataElectionTimeout = "catga.election-timeout"
