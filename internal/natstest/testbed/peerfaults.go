package testbed

import (
	"bytes"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// CutRoutes closes the routes of the server, and refuses new ones until [Peer.Heal]. Its clients stay connected.
func (p *Peer) CutRoutes() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isCut = true
	closeAll(&p.routes)
}

// CutRouteTo is like [Peer.CutRoutes] for the routes to one other server. Both still reach the rest.
func (p *Peer) CutRouteTo(other *Peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cutFrom = append(p.cutFrom, other)
	for _, conn := range p.routes {
		if conn.RemoteAddr() == other.routeAddr {
			_ = conn.Close()
		}
	}
}

func (p *Peer) isCutFrom(other *Peer) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.cutFrom, other)
}

// DelayRaft keeps new routes of the server from carrying Raft for d. They carry published messages meanwhile, so a
// deposed leader answers writes beside its successor.
func (p *Peer) DelayRaft(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.raftFrom = time.Now().Add(d)
}

func (p *Peer) raftDelay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(time.Until(p.raftFrom), 0)
}

// Isolate is like [Peer.CutRoutes], but no server notices until its timeouts expire. As with TCP, a route that survives
// delivers everything afterwards.
func (p *Peer) Isolate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isCut {
		p.isCut = true
		p.reachable = make(chan struct{})
	}
}

// Lag delays everything that the other servers send to this one by d, until [Peer.Heal].
func (p *Peer) Lag(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lag = d
}

// StallCatchUps loses the requests with which the server fetches the messages of a Raft snapshot, until [Peer.Heal]. A catch-up
// then lasts as long as that of a large stream.
func (p *Peer) StallCatchUps() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isStalled = true
}

// misdirectCatchUps returns a copy of what the server writes to a route, with the effect of [Peer.StallCatchUps].
func (p *Peer) misdirectCatchUps(data []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isStalled {
		return bytes.Clone(data)
	}
	return bytes.ReplaceAll(data, []byte("MSG $JSC.SYNC."), []byte("MSG $JSC.LOST."))
}

// HangDisk blocks the server's writes to its streams and Raft logs until resume is called. A leader then keeps answering
// from its old copy, while the others elect a successor. It returns [ErrInMemory] unless Config.Dir is set.
func (p *Peer) HangDisk() (resume func(), err error) {
	if p.cluster.cfg.Dir == "" {
		return nil, ErrInMemory
	}
	p.disk.Lock()
	return p.disk.Unlock, nil
}

func (p *Peer) awaitDisk() {
	p.disk.RLock()
	defer p.disk.RUnlock()
}

// Heal ends the faults of the server's routes.
func (p *Peer) Heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isCut = false
	p.cutFrom = nil
	p.lag = 0
	p.isStalled = false
	select {
	case <-p.reachable:
	default:
		close(p.reachable)
	}
}

// ListStreams returns this server's own view of its replicas, with their configurations and consumers.
func (p *Peer) ListStreams() (streams []server.StreamDetail, err error) {
	running := p.Running()
	if running == nil {
		return nil, errStopped
	}
	info, err := running.Jsz(&server.JSzOptions{Accounts: true, Streams: true, Consumer: true, Config: true})
	if err != nil {
		return nil, err
	}
	for _, account := range info.AccountDetails {
		streams = append(streams, account.Streams...)
	}
	return streams, nil
}

// StepDown makes the server hand over the JetStream cluster, the streams and the consumers that it leads.
func (p *Peer) StepDown() error {
	defer p.enterMachine()()
	running := p.Running()
	if running == nil {
		return errStopped
	}
	streams, err := p.ListStreams()
	// These calls fail only for a stream or a consumer that has just been deleted.
	for _, stream := range streams {
		_ = running.JetStreamStepdownStream(server.DEFAULT_GLOBAL_ACCOUNT, stream.Name)
		for _, consumer := range stream.Consumer {
			_ = running.JetStreamStepdownConsumer(server.DEFAULT_GLOBAL_ACCOUNT, stream.Name, consumer.Name)
		}
	}
	meta := reflectJetStream(running).FieldByName("cluster").Elem().FieldByName("meta")
	_ = (*(*server.RaftNode)(meta.Addr().UnsafePointer())).StepDown() // It fails on a follower.
	return err
}

// reflectJetStream returns the private JetStream state of a server.
func reflectJetStream(s *server.Server) reflect.Value {
	field := reflect.ValueOf(s).Elem().FieldByName("js")
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).MethodByName("Load").Call(nil)[0].Elem()
}

// Fill puts the server over its storage limit until release is called or it restarts, as if a stream of another account
// had taken the space. It raises the server's private usage counter, because writing gigabytes would take minutes.
func (p *Peer) Fill() (release func(), err error) {
	running := p.Running()
	if running == nil {
		return nil, errStopped
	}
	counter := "storeUsed"
	size := running.JetStreamConfig().MaxStore
	if p.cluster.cfg.Dir == "" {
		counter = "memUsed"
		size = running.JetStreamConfig().MaxMemory
	}
	used := (*int64)(reflectJetStream(running).FieldByName(counter).Addr().UnsafePointer())
	atomic.AddInt64(used, size)
	return func() { atomic.AddInt64(used, -size) }, nil
}
