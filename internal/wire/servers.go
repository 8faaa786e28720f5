package wire

// MetadataElectionTimeout is the key of the server metadata in which an embedded server announces a Raft election timeout
// other than that of nats-server. The value is a Go duration.
const MetadataElectionTimeout = "catga.election-timeout"

// PingServersSubject is a request that every NATS server answers for an ordinary account, with its name and version.
const PingServersSubject = "$SYS.REQ.ACCOUNT.PING.STATZ"
