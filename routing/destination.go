package routing

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/selector"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/store"
)

// scopeHeaders returns the name-value pairs with which a durable message records its target. isBroadcastForSelf and
// reselectNode read them.
func (t target) scopeHeaders(kind, self string) (all []string) {
	if t.keyed {
		all = append(all, store.HeaderKey, t.key)
	}
	if t.keyed || t.topic {
		all = append(all, store.HeaderKind, kind)
	}
	if t.where != nil {
		all = append(all, store.HeaderSelect, t.where.String())
	}
	if t.others {
		all = append(all, wire.HeaderExcept, self)
	}
	return all
}

// isBroadcastForSelf reports whether this node is a recipient of the broadcast with the headers h.
func (r *Router) isBroadcastForSelf(h nats.Header) bool {
	if h.Get(wire.HeaderExcept) == r.cfg.Node {
		return false
	}
	where := h.Get(store.HeaderSelect)
	if where == "" {
		return true
	}
	if r.cfg.Metadata != nil { // The sender may have seen a metadata change before this node's own view has.
		return selector.Parse(where).Matches(r.cfg.Metadata())
	}
	self, ok := r.view.Load().Member(r.cfg.Node)
	return ok && selector.Parse(where).Matches(self.Metadata)
}

// reselectNode selects a new node for a message whose selector had chosen a node that may be gone.
func (r *Router) reselectNode(kind string, h nats.Header) (id string, ok bool) {
	where := h.Get(store.HeaderSelect)
	if where == "" {
		return "", false
	}
	m, ok := r.view.Load().Pick(members.Choice{Kind: kind, Where: selector.Parse(where)})
	if !ok {
		return "", false
	}
	return m.ID, true
}

// destinations returns where a message for the target is stored, or the reason why no node would handle it.
func (r *Router) destinations(
	ctx context.Context, s *store.Store, to target, kind string,
) (dests []store.Target, err error) {
	switch {
	case to.keyed && to.key == "":
		return nil, errors.New("the key is empty")
	case to.named && len(to.ids) == 0:
		return nil, errNoNodes
	case to.topic:
		name, err := s.Topics.Open(ctx, to.key)
		return []store.Target{store.Topic(name)}, err
	case to.isWork():
		return []store.Target{to.workDestination()}, r.checkKindKnown(ctx, s, kind)
	}
	err = r.awaitView(ctx, func(v *members.View) error {
		dests = nil
		for _, id := range to.ids {
			if _, err := lookupRecipient(v, id, kind); err != nil {
				return err
			}
			dests = append(dests, store.Node(id))
		}
		if to.named {
			return nil
		}
		if _, err := to.matchMembers(v, kind, r.cfg.Node); err != nil {
			return err
		}
		if to.many {
			dests = []store.Target{store.All}
			return nil
		}
		m, _ := v.Pick(members.Choice{Kind: kind, Where: to.where, Self: r.cfg.Node}) // matchMembers found one.
		dests = []store.Target{store.Chosen(m.ID)}
		return nil
	})
	return dests, err
}

// checkKindKnown returns an error if no node has ever handled the kind. NATS remembers the kinds of nodes that the
// membership has forgotten. A positive result is cached, so sending is equally fast with and without running workers.
func (r *Router) checkKindKnown(ctx context.Context, s *store.Store, kind string) error {
	if _, ok := r.known.Load(kind); ok {
		return nil
	}
	known := r.view.Load().Known(kind)
	if !known {
		var err error
		if known, err = s.Known(ctx, kind); err != nil {
			return fmt.Errorf("ask NATS whether a node has handled %s: %w", kind, err)
		}
	}
	if !known { // The first node that handles the kind may be joining right now.
		err := r.awaitView(ctx, func(v *members.View) error {
			if !v.Known(kind) {
				return noHandlerError(kind)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	r.known.Store(kind, true)
	return nil
}
