package membership

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// peer is a memberlist member with the default LAN configuration.
type peer struct {
	name string
	list *memberlist.Memberlist
	link *link
	// deaths records every lost member. It may be nil.
	deaths *deaths

	mu      sync.Mutex
	ended   bool
	meta    string
	online  map[string]string // metadata of the live members, by name
	changed chan struct{}     // closed and replaced when online changes
}

// newPeer creates a member without joining. Port 0 selects a free port.
func newPeer(name, meta string, port int, d *deaths) (*peer, error) {
	p := &peer{name: name, meta: meta, deaths: d, online: map[string]string{}, changed: make(chan struct{})}
	cfg := memberlist.DefaultLANConfig()
	cfg.Name, cfg.BindAddr, cfg.BindPort, cfg.AdvertisePort = name, "127.0.0.1", port, port
	cfg.LogOutput = io.Discard
	cfg.Delegate, cfg.Events = delegate{p}, eventDelegate{p}
	var err error
	if p.link, err = newLink(cfg); err != nil {
		return nil, err
	}
	if p.list, err = memberlist.Create(cfg); err != nil {
		return nil, errors.Join(err, p.link.Shutdown())
	}
	return p, nil
}

// address returns the address at which other members reach p.
func (p *peer) address() string { return p.list.LocalNode().Address() }

// wait blocks until ok returns true for the live members.
func (p *peer) wait(ctx context.Context, ok func(online map[string]string) bool) error {
	for {
		p.mu.Lock()
		met, changed := ok(p.online), p.changed
		p.mu.Unlock()
		if met {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", p.name, context.Cause(ctx))
		}
	}
}

// update changes the metadata of p and broadcasts the change.
func (p *peer) update(meta string) error {
	p.mu.Lock()
	p.meta = meta
	p.mu.Unlock()
	return p.list.UpdateNode(10 * time.Second)
}

// close stops p without announcing its departure.
func (p *peer) close() {
	p.mu.Lock()
	p.ended = true
	p.mu.Unlock()
	_ = p.list.Shutdown()
}

// set records whether a member is online, and its metadata.
func (p *peer) set(name, meta string, online bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if online {
		p.online[name] = meta
	} else {
		delete(p.online, name)
		if p.deaths != nil && !p.ended {
			p.deaths.told(p.name, name, name, "memberlist")
		}
	}
	close(p.changed)
	p.changed = make(chan struct{})
}

// eventDelegate receives the events of memberlist. NotifyLeave does not distinguish a graceful leave from a failure.
type eventDelegate struct{ p *peer }

func (e eventDelegate) NotifyJoin(n *memberlist.Node)   { e.p.set(n.Name, string(n.Meta), true) }
func (e eventDelegate) NotifyUpdate(n *memberlist.Node) { e.p.set(n.Name, string(n.Meta), true) }
func (e eventDelegate) NotifyLeave(n *memberlist.Node)  { e.p.set(n.Name, "", false) }

// delegate supplies the metadata to memberlist. It sends no messages.
type delegate struct{ p *peer }

func (d delegate) NodeMeta(int) []byte {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	return []byte(d.p.meta)
}
func (delegate) NotifyMsg([]byte)                {}
func (delegate) GetBroadcasts(_, _ int) [][]byte { return nil }
func (delegate) LocalState(bool) []byte          { return nil }
func (delegate) MergeRemoteState([]byte, bool)   {}
