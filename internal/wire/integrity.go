package wire

// ClusterIdentity is the subject in the system account on which embedded servers ask each other for the identity of their
// cluster.
const ClusterIdentity = subjectPrefix + "servers.identity"

// MetadataIntactCopies is the key of the server metadata in which an embedded server that is checking its store lists the
// streams of which it has an intact copy, separated by spaces.
const MetadataIntactCopies = "catga.intact-copies"

// ReadBlocks returns the subject in the system account on which an embedded server is asked for the stored messages of a
// stream that has no leader.
func ReadBlocks(server string) string { return subjectPrefix + "servers.blocks." + server }

// MetadataServesBlocks is the key of the server metadata in which an embedded server announces that it answers on [ReadBlocks].
const MetadataServesBlocks = "catga.serves-blocks"

// PingReplicasSubject is a request that every NATS server answers with the state of its own replicas. The account must import
// it from the system account, which embedded servers arrange.
const PingReplicasSubject = "$SYS.REQ.ACCOUNT.PING.JSZ"
