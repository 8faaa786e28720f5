package conformance

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestOthersWorksForAnyNumberOfNodes(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l, p := newLab(t), messagePath[broadcast]("All", toAll)
		sender := l.start(first, p, succeed)
		pass(2 * time.Second)
		begin := time.Now()
		if err := sender.Send(l.ctx, cluster.Others(), task[broadcast]{}); !errors.Is(err, cluster.ErrNoMember) {
			t.Errorf("without AllowOffline: %v", err)
		}
		l.must(sender.Send(l.ctx, cluster.Others(), task[broadcast]{}, cluster.AllowOffline(), cluster.AtMostOnce()))
		if took := time.Since(begin); took > 0 {
			t.Errorf("having no peer took %v", took)
		}
		if err := sender.Send(l.ctx, cluster.Others(), task[mail]{}, cluster.AllowOffline()); !errors.Is(err, cluster.ErrNoHandler) {
			t.Errorf("an unknown kind: %v", err)
		}
		for peers, name := range numbered(10) {
			l.must(sender.Send(l.ctx, cluster.Others(), task[broadcast]{Name: name}, cluster.AllowOffline()))
			pass(time.Millisecond)
			if got := len(l.runsOf(name)); got != peers {
				t.Errorf("%d of %d peers have handled the broadcast", got, peers)
			}
			l.start("", p, succeed)
		}
	})
}

func TestMailWaitsForADeployment(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l, p := newLab(t), messagePath[mail]("To", toFirst)
		anonymous := l.start("", p, succeed)
		l.must(errors.Join(l.start(first, p, succeed).Leave(l.ctx), anonymous.Leave(l.ctx)))
		for id, opt := range map[string]cluster.SendOption{first: nil, "typo": cluster.AllowOffline(), anonymous.ID(): cluster.AllowOffline()} {
			if err := l.client().Send(l.ctx, cluster.To(id), task[mail]{}, opt); !errors.Is(err, cluster.ErrNoMember) {
				t.Errorf("to %s: %v", id, err)
			}
		}
		l.must(l.client().Send(l.ctx, cluster.To(first), task[mail]{Name: "m"}, cluster.AllowOffline()))
		l.start(first, p, succeed)
		l.must(l.expectHandled(p, time.Second, "m"))
	})
}

// cable is a connection to the server that can be unplugged.
type cable struct {
	server      nats.InProcessConnProvider
	isUnplugged atomic.Bool
}

func (c *cable) InProcessConn() (net.Conn, error) {
	if c.isUnplugged.Load() {
		return nil, net.ErrClosed
	}
	return c.server.InProcessConn()
}

// The only peer either gets a broadcast that was sent while it was away, or learns that it has missed some.
func TestDisconnectedPeer(t *testing.T) {
	natstest.Heavy(t)
	for name, c := range map[string]struct {
		away, maxAge time.Duration
		missed       int32
	}{
		"briefly":                 {away: 10 * time.Second},
		"until it is forgotten":   {away: 90 * time.Second},
		"beyond the age limit":    {away: 150 * time.Second, maxAge: 2 * time.Minute, missed: 1},
		"until its consumer ends": {away: 6 * time.Minute, missed: 1},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				l, p := newLab(t), messagePath[broadcast]("All", toAll)
				l.config.Streams = map[string]cluster.StreamLimits{"fanout": {MaxAge: c.maxAge}}
				sender := l.start("", p, succeed)
				var missed, received atomic.Int32
				l.config.OnMissedBroadcasts = func() { missed.Add(1) }
				link := &cable{server: l.server.Server}
				nc, err := cluster.Dial(l.ctx, "", nats.InProcessServer(link))
				l.must(err)
				defer nc.Close()
				peer, err := cluster.New(nc, l.config)
				l.must(err)
				defer peer.Close()
				p.register(peer, func(context.Context, string, int) error { received.Add(1); return nil }, nil)
				l.must(peer.Join(l.ctx))
				pass(time.Second)

				link.isUnplugged.Store(true)
				l.must(nc.ForceReconnect())
				pass(c.away)
				l.must(sender.Send(l.ctx, cluster.Others(), task[broadcast]{}))
				pass(c.away)
				link.isUnplugged.Store(false)
				pass(20 * time.Second)
				if min(missed.Load(), 1) != c.missed || received.Load() != 1-c.missed {
					t.Errorf("the peer has received %d broadcasts and %d notices", received.Load(), missed.Load())
				}
			})
		})
	}
}

type poll struct{}

func (poll) Kind() string   { return "poll" }
func (poll) Returns(string) {}

func TestHandlerIsCanceledWithItsCallerOnRequest(t *testing.T) {
	for want, opts := range map[time.Duration][]cluster.HandleOption{time.Second: {cluster.CancelWithCaller()}, 5 * time.Second: nil} {
		natstest.Bubble(t, func(t *testing.T) {
			l := newLab(t)
			n := l.newNode(first)
			ended := make(chan time.Time)
			cluster.HandleCall(n.Node, func(ctx context.Context, _ *cluster.Msg[poll]) (string, error) {
				err := busyFor(ctx, 5*time.Second)
				ended <- time.Now()
				return "", err
			}, opts...)
			l.must(n.Join(l.ctx))
			for _, caller := range []*cluster.Node{n.Node, l.client()} {
				ctx, cancel := context.WithCancel(l.ctx)
				begin := time.Now()
				time.AfterFunc(time.Second, cancel)
				_, err := cluster.Call(ctx, caller, cluster.To(first), poll{})
				if took := (<-ended).Sub(begin); took != want || !errors.Is(err, cluster.ErrUnknown) {
					t.Errorf("the handler ran for %v, want %v; the call of %s returned %v", took, want, caller.ID(), err)
				}
			}
		})
	}
}

func TestLargeReplyMatchesErrTooLarge(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l := newLab(t)
		n := l.newNode(first)
		cluster.HandleCall(n.Node, func(context.Context, *cluster.Msg[poll]) (string, error) {
			return strings.Repeat("x", int(n.Conn().MaxPayload())), nil
		})
		l.must(n.Join(l.ctx))
		for _, caller := range []*cluster.Node{n.Node, l.client()} {
			_, err := cluster.Call(l.ctx, caller, cluster.To(first), poll{})
			if _, hasRun := errors.AsType[*cluster.HandlerError](err); !hasRun || !errors.Is(err, cluster.ErrTooLarge) {
				t.Errorf("the call of %s returned %v", caller.ID(), err)
			}
		}
	})
}
