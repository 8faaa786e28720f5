// Package failover measures what a crash costs a service that runs as three copies, each with an embedded server. Such a
// crash removes a node and a NATS server together, so the node's failover has to wait for the server's.
package failover
