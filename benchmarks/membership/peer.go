package membership

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/memberlist"
)

// peer is a memberlist member with the default LAN configuration.
type peer struct {
	name string
	list *memberlist.Memberlist
	// deaths records every lost member. It may be nil.
	deaths *deaths

	mu      sync.Mutex
	ended   bool
	online  map[string]bool // the names of the live members
	changed chan struct{}   // closed and replaced when online changes
}

// newPeer creates a member without joining. It listens on a free port.
func newPeer(name string, d *deaths) (*peer, error) {
	p := &peer{name: name, deaths: d, online: map[string]bool{}, changed: make(chan struct{})}
	cfg := memberlist.DefaultLANConfig()
	cfg.Name, cfg.BindAddr, cfg.BindPort, cfg.AdvertisePort = name, "127.0.0.1", 0, 0
	cfg.LogOutput = io.Discard
	cfg.Events = eventDelegate{p}
	var err error
	p.list, err = memberlist.Create(cfg)
	return p, err
}

// address returns the address at which other members reach p.
func (p *peer) address() string { return p.list.LocalNode().Address() }

// wait blocks until ok returns true for the live members.
func (p *peer) wait(ctx context.Context, ok func(online map[string]bool) bool) error {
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

// close stops p without announcing its departure.
func (p *peer) close() {
	p.mu.Lock()
	p.ended = true
	p.mu.Unlock()
	_ = p.list.Shutdown()
}

// set records whether a member is online.
func (p *peer) set(name string, online bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if online {
		p.online[name] = true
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

func (e eventDelegate) NotifyJoin(n *memberlist.Node)   { e.p.set(n.Name, true) }
func (e eventDelegate) NotifyUpdate(n *memberlist.Node) { e.p.set(n.Name, true) }
func (e eventDelegate) NotifyLeave(n *memberlist.Node)  { e.p.set(n.Name, false) }
