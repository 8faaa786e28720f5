package access

import (
	"context"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// These checks require only what the permissions of the previous release grant, because operators do not change their NATS
// users before a rolling update.

// Member checks that the connection's user may take part in membership. An observer has an empty id and needs fewer
// permissions. The error wraps [natsio.ErrDenied] and lists every missing subject. If the server does not reveal the
// user's permissions, the check passes.
func Member(ctx context.Context, nc *nats.Conn, cluster, id string) error {
	c := wire.Cluster(cluster)
	subscribe := []string{c.Subject(wire.MemberFeed, wire.MemberKey("*")), c.Subject(wire.ServerProbe, "*")}
	var heartbeats, locks wire.Access
	var writes []string
	if id != "" {
		heartbeats, locks = wire.Get, wire.Get|wire.Delete
		writes = []string{
			c.KeySubject(wire.Members, wire.MemberKey("*")), c.KeySubject(wire.Heartbeats, wire.HeartbeatKey(id)),
			c.KeySubject(wire.Locks, ">"),
			c.Subject(wire.NodeProbe, "*"), c.Subject(wire.ServerProbe, "*"), c.Subject(wire.LockFeed, ">"),
		}
		subscribe = append(subscribe, c.Subject(wire.NodeProbe, "*"), c.Subject(wire.LockFeed, ">"))
	}
	publish := slices.Concat(
		apiSubjects(c.Stream(wire.Members), wire.Get|wire.DirectGet),
		apiSubjects(c.Stream(wire.Heartbeats), heartbeats),
		apiSubjects(c.Stream(wire.Locks), locks),
		writes,
	)
	return CheckPermissions(ctx, nc, publish, subscribe)
}

// Messages is like [Member], but checks the permissions for messaging. A node that handles no messages only needs to
// receive replies.
func Messages(ctx context.Context, nc *nats.Conn, cluster, node string, handles bool) error {
	c := wire.Cluster(cluster)
	subscribe := []string{c.Subject(wire.Reply, node+".>")}
	if !handles {
		return CheckPermissions(ctx, nc, nil, subscribe)
	}
	publish := slices.Concat(
		consumerSubjects(c.Stream(wire.Work), wire.Purge),
		consumerSubjects(c.Stream(wire.Mail), wire.Purge|wire.Get),
		consumerSubjects(c.Stream(wire.Later), wire.Purge|wire.Get|wire.DirectGet),
		consumerSubjects(c.Stream(wire.Fanout), wire.Purge|wire.Get|wire.ListConsumers),
		[]string{"$JS.API.DIRECT.GET." + c.Stream(wire.Waits), DeleteMessage(c.Stream(wire.Jobs))},
		apiSubjects(c.Stream(wire.Keys), wire.Get|wire.DirectGet|wire.Purge|wire.Delete),
	)
	for _, f := range []wire.Family{
		wire.WorkQueue, wire.Mailbox, wire.Keyed, wire.Checkpoint, wire.Delayed, wire.DeadLetter, wire.Touch,
	} {
		publish = append(publish, c.Subject(f, ">"))
	}
	subscribe = append(subscribe,
		c.Subject(wire.Call, wire.CallToNode+node+".>"), c.CallSubject(">"), c.Subject(wire.Call, wire.CallToAll+">"),
		c.Subject(wire.KeyedFeed, ">"), c.Subject(wire.LockFeed, ">"), c.Subject(wire.Touch, ">"))
	return CheckPermissions(ctx, nc, publish, subscribe)
}

// consumerSubjects is [apiSubjects] plus the individual consumer operations. It avoids the wildcard of [wire.Consume],
// which a hand-written list of permissions need not cover.
func consumerSubjects(stream string, access wire.Access) []string {
	return append(apiSubjects(stream, access),
		"$JS.API.CONSUMER.CREATE."+stream+".>", "$JS.API.CONSUMER.INFO."+stream+".*", "$JS.API.CONSUMER.DELETE."+stream+".*",
		"$JS.API.CONSUMER.MSG.NEXT."+stream+".*", "$JS.ACK."+stream+".>", ackV2Pattern(stream, "*"))
}

// Lanes is like [Member], but checks what a node needs in addition if it handles a kind with lanes.
func Lanes(ctx context.Context, nc *nats.Conn, cluster string) error {
	c := wire.Cluster(cluster)
	publish := append(apiSubjects(c.Stream(wire.Lanes), wire.Get|wire.DirectGet|wire.Purge|wire.Delete),
		c.Subject(wire.LaneQueue, ">"), c.Subject(wire.LaneState, ">"))
	return CheckPermissions(ctx, nc, publish, []string{c.Subject(wire.LaneFeed, ">")})
}
