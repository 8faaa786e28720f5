// Package redis runs a Catga cluster for services that have Redis but no NATS, and bridges Redis Streams and Pub/Sub
// channels to a cluster. The address of Redis is all that the processes need to find each other:
//
//	srv, err := redis.DialOrStart(ctx, "redis://localhost:6379/0", embedded.Config{Dir: "data"})
//	if err != nil {
//		log.Fatal(err)
//	}
//	defer srv.Close()
//	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop"})
//
// Messages travel through NATS servers embedded in those processes, with all the guarantees of JetStream. Redis is used
// only for service discovery, so a running cluster keeps working during a Redis outage.
//
// [Import] and [Export] bridge Redis Streams with at-least-once delivery. [Subscribe] and [Publish] bridge Pub/Sub
// channels. [Announce] and [Nodes] share the member list with services that do not use NATS.
//
// # Where things are
//
// start.go implements DialOrStart, registry.go stores the server addresses in Redis, presence.go protects them from
// FLUSHDB, and dial.go follows a server to a new address. stream.go and channel.go are the bridges, audit.go finds
// abandoned and trimmed entries, and sources.go tracks streams and channels that share a name. nodes.go is the member
// list, and errors.go adds advice to Redis errors.
package redis
