package capacity

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/wire"
)

// diagnosisTimeout covers the half second by which a server delays "no leader".
const diagnosisTimeout = 1500 * time.Millisecond

const (
	accountInfoSubject = "$JS.API.INFO"

	codeNoLeader jetstream.ErrorCode = 10008
)

// Diagnose asks the reachable servers why JetStream does not serve a cluster, whose name may be unknown. It needs neither a
// leader nor a write. The result is nil if they do not know, or if the NATS user may not ask.
func Diagnose(ctx context.Context, nc *nats.Conn, cluster string) *Outage {
	if !nc.IsConnected() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, diagnosisTimeout)
	defer cancel()
	d := &diagnosis{nc: nc, cluster: wire.Cluster(cluster)}
	d.own = nc.ConnectedServerName()
	d.running = map[string]bool{d.own: true}
	d.stopped = map[string]bool{}
	d.silent = map[string]bool{}
	d.groups = map[string]map[string]bool{}
	d.elections = elections{}
	d.mayPing = access.Allows(ctx, nc, wire.PingServersSubject)
	var asking sync.WaitGroup
	for _, ask := range []func(context.Context){d.askServers, d.askReplicas, d.askAccount, d.askRegistry, d.confirmRegistry} {
		asking.Go(func() { ask(ctx) })
	}
	for _, stream := range []wire.Stream{wire.Members, wire.Heartbeats, wire.Work} {
		asking.Go(func() { d.findSilentFollowers(ctx, stream) })
	}
	needsOperator := needsOperator(ctx, nc)
	asking.Wait()
	if !nc.IsConnected() || errors.Is(ctx.Err(), context.Canceled) { // Silence then says nothing about the servers.
		return nil
	}
	d.needsOperator = needsOperator
	outage := d.judge()
	if outage != nil {
		outage.Missing = d.listMissing(d.listKnown())
	}
	return outage
}

// diagnosis collects symptoms from concurrent requests. A request that fails adds none.
type diagnosis struct {
	nc      *nats.Conn
	cluster wire.Cluster
	mayPing bool

	mu sync.Mutex
	symptoms
}

// collect passes each reply to a request to add, with the mutex held.
func (d *diagnosis) collect(ctx context.Context, subject, request string, add func(reply []byte)) {
	if !access.Allows(ctx, d.nc, subject) {
		return
	}
	_ = natsio.CollectReplies(ctx, d.nc, &nats.Msg{Subject: subject, Data: []byte(request)}, func(m *nats.Msg) bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		add(m.Data)
		return true
	})
	_ = access.PublishDenied(d.nc, subject) // A denial is remembered, so that it is not repeated.
}

func (d *diagnosis) askServers(ctx context.Context) {
	d.collect(ctx, wire.PingServersSubject, wire.PingServersRequest, func(data []byte) {
		var reply struct{ Server identity }
		if json.Unmarshal(data, &reply) == nil && reply.Server.JetStream {
			d.running[reply.Server.Name] = true
		}
	})
}

// askReplicas works only if the account imports the subject, but it needs no cluster name.
func (d *diagnosis) askReplicas(ctx context.Context) {
	d.collect(ctx, wire.PingReplicasSubject, replicasRequest, func(data []byte) {
		var reply replicasReply
		if json.Unmarshal(data, &reply) != nil {
			return
		}
		if reply.Error.Description == "jetstream not enabled" && reply.Server.JetStream { // It was enabled at the start.
			d.stopped[reply.Server.Name] = true
		}
		d.elections.add(reply)
		for _, s := range reply.Data.Streams {
			if owner, _, ok := wire.ParseStream(s.Name); ok && (d.cluster == "" || owner == d.cluster) {
				d.addGroup(s.Name, &jetstream.StreamInfo{Cluster: s.Cluster})
				d.groups[s.Name][reply.Server.Name] = true
			}
		}
	})
}

func (d *diagnosis) askAccount(ctx context.Context) { d.request(ctx, accountInfoSubject, nil) }

// askRegistry asks for the bucket of members. While that has no leader, each of its replicas answers.
func (d *diagnosis) askRegistry(ctx context.Context) {
	if d.cluster == "" {
		return
	}
	name := d.cluster.Stream(wire.Members)
	var info jetstream.StreamInfo
	if d.request(ctx, "$JS.API.STREAM.INFO."+name, &info) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.addGroup(name, &info)
	}
}

// findSilentFollowers needs a stream that is written to, because a server whose disk hangs falls silent only there.
func (d *diagnosis) findSilentFollowers(ctx context.Context, stream wire.Stream) {
	if d.cluster == "" {
		return
	}
	d.collect(ctx, "$JS.API.STREAM.INFO."+d.cluster.Stream(stream), "", func(data []byte) {
		var info jetstream.StreamInfo
		if json.Unmarshal(data, &info) != nil {
			return
		}
		group := replicas.OfStream(&info)
		if age, hasQuorum := group.QuorumAge(); !hasQuorum || age > replicas.HeardWithin {
			return // The server that has answered may be the stalled one.
		}
		for _, name := range group.Names(func(f replicas.Follower) bool { return f.IsLost(true) }) {
			d.silent[name] = true
		}
	})
}

// confirmRegistry tells a missing leader from a full server, which says "no leader" although the others have one.
func (d *diagnosis) confirmRegistry(ctx context.Context) {
	js, err := jetstream.New(d.nc)
	if err != nil || d.cluster == "" {
		return
	}
	_, err = read.CurrentInfo(ctx, js, d.cluster.Stream(wire.Members))
	_, isFrozen := errors.AsType[*read.FrozenError](err)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hasLeaderElsewhere = err == nil || isFrozen
}

// request reports whether a request to the JetStream API has succeeded, and otherwise records what its error reveals.
func (d *diagnosis) request(ctx context.Context, subject string, result any) bool {
	if !access.Allows(ctx, d.nc, subject) {
		return false
	}
	err := access.ExplainTimeout(d.nc, natsio.RequestAPI(ctx, d.nc, subject, nil, result), subject)
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		d.stopped[d.own] = true
	case natsio.Code(err) == codeNoLeader:
		d.hasNoLeader = true
	case errors.Is(err, natsio.ErrNoAnswer):
		d.timeouts++
	}
	d.requests++
	return err == nil
}

func (d *diagnosis) addGroup(stream string, info *jetstream.StreamInfo) {
	if d.groups[stream] == nil {
		d.groups[stream] = map[string]bool{}
	}
	for _, f := range replicas.OfStream(info).Followers {
		d.groups[stream][f.Name] = true
		if !d.mayPing && !f.Offline {
			d.running[f.Name] = true
		}
	}
	if info.Cluster != nil && info.Cluster.Leader != "" {
		d.groups[stream][info.Cluster.Leader] = true
		if !d.mayPing {
			d.running[info.Cluster.Leader] = true
		}
	}
}

// needsOperator reports whether no server removes others at the request of an ordinary client, as catga serve can.
func needsOperator(ctx context.Context, nc *nats.Conn) bool {
	if !access.Allows(ctx, nc, wire.RemoveServerSubject) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	_, err := nc.RequestWithContext(ctx, wire.RemoveServerSubject, []byte("{}")) // Without names, it only lists the servers.
	return access.ExplainTimeout(nc, err, wire.RemoveServerSubject) != nil
}
