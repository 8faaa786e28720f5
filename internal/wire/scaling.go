package wire

// A clustered embedded server announces its configuration under these keys of the server metadata.
const (
	// MetadataServers is the configured number of servers. A server that has it also maintains [MetadataFittedReplicas], and
	// answers [StreamCensus].
	MetadataServers = "catga.servers"
	// MetadataServerNames holds the names in the list of peers, separated by spaces.
	MetadataServerNames = "catga.server-names"
	// MetadataUnlisted is "true" if no address in the list of peers is that of the server itself.
	MetadataUnlisted = "catga.unlisted"
)

// MetadataFittedReplicas is the key in the metadata of a stream whose replicas were lowered to the number of servers. The value
// is "<current>/<original>".
const MetadataFittedReplicas = "catga.fitted-replicas"

// StreamCensus is the subject in the system account on which an embedded server counts and names the streams of the cluster.
const StreamCensus = subjectPrefix + "servers.streams"

// ServerStopping is the subject in the system account on which an embedded server publishes its ID when it begins to stop.
const ServerStopping = subjectPrefix + "servers.stopping"

// LeavingProbe returns the subject on which the nodes answer while they shut down. It belongs to the family [ServerProbe], which
// the permissions of every release allow.
func (c Cluster) LeavingProbe() string { return c.Subject(ServerProbe, "leaving") }
