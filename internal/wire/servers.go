package wire

// MetadataElectionTimeout is the key of the server metadata in which an embedded server announces a Raft election timeout
// other than that of nats-server. The value is a Go duration.
const MetadataElectionTimeout = "catga.election-timeout"

// PingServersSubject is a request that every NATS server answers for an ordinary account, with its name and version.
const PingServersSubject = "$SYS.REQ.ACCOUNT.PING.STATZ"

// MetadataGrowthRole is the key of the server metadata in which an embedded server announces that it is the "source" or a
// "receiver" while a standalone server grows into a cluster.
const MetadataGrowthRole = "catga.growth-role"

// GrowthSync returns the subject in the system account on which a growing server is asked to sync its store to disk.
func GrowthSync(server string) string { return subjectPrefix + "grow.sync." + server }
