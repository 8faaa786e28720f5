package kvregistry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsconn"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/kvregistry/internal/detector"
	"github.com/catga/catga-go/kvregistry/internal/store"
	"github.com/catga/catga-go/kvregistry/internal/trust"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

const (
	// probeLimit is how long the answer to a probe may take.
	probeLimit = 900 * time.Millisecond
	// A process that is silent for this many probes loses its name to another one.
	silentProbes = 4
	// The clients of a dead NATS server have to find another one. A server that has lost its
	// routes connects to the others again after a second.
	serverDead = 10 * time.Second
	routesLost = 2 * time.Second
)

// prober probes members and answers their probes. Both tell the revision of their views, so
// a node hears that it has missed a change, and their NATS server.
type prober struct {
	id       string
	log      *slog.Logger
	nc       *nats.Conn
	store    *store.Store
	standing *standing
	cluster  wire.Cluster
	revision atomic.Uint64 // of this node's view
	heard    atomic.Uint64 // the greatest one of other views
	mu       sync.Mutex
	subs     map[string]*nats.Subscription
}

func (p *prober) say() []byte {
	return append(strconv.AppendUint(nil, p.revision.Load(), 10), " "+p.nc.ConnectedServerId()...)
}

// hear returns the NATS server of the other node.
func (p *prober) hear(data []byte) (server string) {
	said, server, _ := strings.Cut(string(data), " ")
	revision, _ := strconv.ParseUint(said, 10, 64)
	for heard := p.heard.Load(); revision > heard && !p.heard.CompareAndSwap(heard, revision); {
		heard = p.heard.Load()
	}
	return server
}

// Listen answers probes to a token instead of those to the one before.
func (p *prober) Listen(ctx context.Context, token string) error {
	if err := p.listen("ping", p.cluster.Ping(token)); err != nil {
		return err
	}
	if p.probe(ctx, token) != detector.Alive {
		if err := streams.PublishDenied(p.nc, cmp.Or(p.nc.Opts.InboxPrefix, "_INBOX")); err != nil {
			return fmt.Errorf("this node may not answer probes: grant it allow_responses: %w", err)
		}
		return errors.New("this node cannot reach itself")
	}
	return p.beat(ctx, token)
}

// beat writes a heartbeat.
func (p *prober) beat(ctx context.Context, token string) error {
	h := wire.Heartbeat{Token: token}
	if p.nc.Opts.InProcessServer == nil {
		h.Server, h.Addr = p.nc.ConnectedServerId(), p.nc.ConnectedAddr()
	}
	err := p.store.Beat(ctx, p.id, h)
	if errors.Is(err, jetstream.ErrNoStreamResponse) {
		err = errors.Join(err, p.store.Create(ctx)) // someone has deleted the bucket
	}
	return err
}

// listen answers requests to a subject, instead of those to the one before of the same role.
func (p *prober) listen(role, subject string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	sub, err := p.nc.QueueSubscribe(subject, wire.QueueGroup, func(m *nats.Msg) {
		if role == "on" && subject != p.cluster.On(p.nc.ConnectedServerId()) {
			return // a reconnect has taken the subscription along to another server
		}
		p.hear(m.Data)
		_ = m.Respond(p.say()) // if it is lost, the next probe comes
	})
	if err != nil {
		return err
	}
	if old := p.subs[role]; old != nil {
		_ = old.Unsubscribe()
	}
	p.subs[role] = sub
	if err := p.nc.FlushTimeout(probeLimit); err != nil {
		return err
	}
	return streams.SubscribeDenied(p.nc, subject)
}

func (p *prober) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, sub := range p.subs {
		_ = sub.Unsubscribe()
	}
}

// probe asks an incarnation whether it is alive. If there is no answer in time, this node or the
// NATS server may be slow. So the node asks itself, and the other one is silent only if it has
// not answered before that.
func (p *prober) probe(ctx context.Context, token string) detector.Answer {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	asked, connection, own := time.Now(), p.nc.Stats().Reconnects, make(chan bool, 1)
	late := time.AfterFunc(probeLimit, func() {
		own <- p.reachesItself(ctx)
		cancel()
	})
	reply, err := p.nc.RequestWithContext(ctx, p.cluster.Ping(token), p.say())
	cancel()
	isSilent := !late.Stop() && <-own
	switch {
	case err == nil:
		// If servers are connected to that of this node, only an answer from there proves something.
		if server := p.hear(reply.Data); p.nc.ConnectedClusterName() == "" || server != p.nc.ConnectedServerId() {
			p.standing.learn(func(t *trust.Trust, now time.Time) { t.Answered(asked, now) })
		}
		return detector.Alive
	case errors.Is(err, nats.ErrNoResponders):
		return detector.Absent
	case !isSilent, p.nc.Stats().Reconnects != connection:
		return detector.Unclear
	}
	return detector.Silent
}

// reachesItself returns whether a probe from this node to itself is answered in time.
func (p *prober) reachesItself(ctx context.Context) bool {
	subject := p.cluster.Ping("nobody") // the server answers, too
	p.mu.Lock()
	if sub := p.subs["ping"]; sub != nil {
		subject = sub.Subject
	}
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, probeLimit/4)
	defer cancel()
	_, err := p.nc.RequestWithContext(ctx, subject, p.say())
	return err == nil || errors.Is(err, nats.ErrNoResponders)
}

// IsAlive probes an incarnation for as long as a failure detector would.
func (p *prober) IsAlive(ctx context.Context, token string) (bool, error) {
	for i := range silentProbes {
		if i == 1 {
			p.log.Info("another process has the id of this node and does not answer: waiting until it is sure that it hangs")
		}
		switch answer := p.probe(ctx, token); answer {
		case detector.Alive, detector.Absent:
			return answer == detector.Alive, nil
		case detector.Unclear:
			return false, errors.New("the connection to NATS does not work")
		}
	}
	return false, ctx.Err()
}

// excuse returns for how long a member may not answer because of the NATS server in its
// heartbeat. If other members at this server answer, it is fine. If not, but there is any
// greeting at its address (behind a load balancer it is that of another server), the server
// may have lost its routes. If there is none, the server is dead.
func (p *prober) excuse(ctx context.Context, token string, h wire.Heartbeat) time.Duration {
	switch {
	case h.Token != token: // it has no heartbeat
		return routesLost
	case h.Server == "", h.Server == p.nc.ConnectedServerId():
		return 0
	}
	limited, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	if _, err := p.nc.RequestWithContext(limited, p.cluster.On(h.Server), p.say()); err == nil {
		return 0
	}
	if !natsconn.Greets(ctx, h.Addr, probeLimit) {
		return serverDead
	}
	return routesLost
}
