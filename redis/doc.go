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
// only for service discovery, so a running cluster keeps working during a Redis outage, while new processes wait for
// Redis. Redis Cluster is not supported.
//
// The first process starts the NATS server, and the others connect to it. If that process stops, the others wait for it
// to return. If any other process stops, its work fails over.
//
// # Three servers
//
// To tolerate the loss of any one process, name a NATS cluster:
//
//	cfg := embedded.Config{Dir: "data", Cluster: embedded.Cluster{Name: "shop"}}
//
// The first three processes become servers, each with its own Dir, and later ones become clients. To replace a server
// that is permanently lost, delete its key in Redis and remove it from the NATS cluster with
// [github.com/catga/catga-go/embedded/admin.Remove]. The next process to start takes its place.
//
// # Bridges
//
// [Import] and [Export] bridge Redis Streams with at-least-once delivery. [Subscribe] and [Publish] bridge Pub/Sub
// channels. [Announce] and [Nodes] share the member list with services that do not use NATS. Redis itself can lose
// acknowledged writes unless it runs with "appendonly yes" and "appendfsync always".
//
// # Keys in Redis
//
// The package writes these keys:
//
//	catga:nats               the address and password of the standalone server
//	catga:nats:shop:1 to :3  the same for each server of the NATS cluster "shop"
//	catga:nodes:<id>         a member, after Announce
//
// A second standalone server needs another Redis database. The key of a server expires 72 hours after its last renewal
// if the server has a Dir, and otherwise after 10 s.
//
// A running server renews its key every second, so the key survives FLUSHDB, eviction and a restart of Redis. The
// server also subscribes to the channel <key>@<database>, which makes a new process wait for the renewal. An ACL must
// therefore allow &catga:nats*, SUBSCRIBE and PUBSUB NUMSUB.
//
// Keep persistence enabled in Redis: if it loses the key of a server that is down, another process takes that server's
// place. The same can happen to a server without a Dir that cannot reach Redis for 10 s. That server then logs that it
// must be restarted.
package redis

// Where to look:
//
// start.go implements DialOrStart, registry.go stores the server addresses in Redis, presence.go protects them from
// FLUSHDB, and dial.go follows a server to a new address. stream.go and channel.go are the bridges, audit.go finds
// abandoned and trimmed entries, and sources.go tracks streams and channels that share a name. nodes.go is the member
// list, and errors.go adds advice to Redis errors.
