package routing

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/store"
)

// Packed is a message that can be kept in a table or a file until SendPacked stores it.
type Packed struct {
	Subject string // of NATS, where it will be stored. Messages of a key or a topic have the same Subject and need their order
	Data    []byte
}

// Pack returns what Send would store: a message for each node if the target names several. A message without an ID
// gets a random one.
func (r *Router) Pack(ctx context.Context, to Target, m Raw, o SendOptions) (_ []Packed, err error) {
	defer func() { err = failed("pack", err) }()
	parts, err := r.ready()
	if err != nil {
		return nil, err
	}
	if o.AtMostOnce {
		return nil, outcome.NotDelivered(errors.New("a message with AtMostOnce is never stored"))
	}
	o.ID = cmp.Or(o.ID, rand.Text())
	out, err := r.envelopes(ctx, parts.store, meaning(to), m, o)
	if err != nil {
		return nil, err
	}
	all := make([]Packed, len(out))
	for i, m := range out {
		m.From = r.cfg.Node
		all[i].Subject = parts.store.SubjectOf(m)
		if all[i].Data, err = json.Marshal(m); err != nil {
			return nil, outcome.NotDelivered(err)
		}
	}
	return all, nil
}

// SendPacked stores messages that Pack has returned on any node of the cluster. Those that were stored before count as
// stored. If some are not stored for sure, the error is a *BatchError.
func (r *Router) SendPacked(ctx context.Context, ms []Packed) error {
	parts, err := r.ready()
	if err != nil {
		return failed("send packed", err)
	}
	all := make([]store.Message, len(ms))
	for i, p := range ms {
		err := json.Unmarshal(p.Data, &all[i])
		if err == nil && parts.store.SubjectOf(all[i]) != p.Subject {
			err = fmt.Errorf("this node would store it at %s: it belongs to another cluster", parts.store.SubjectOf(all[i]))
		}
		if err != nil {
			return failed("send packed", outcome.NotDelivered(fmt.Errorf("message %d for %s: %w", i, p.Subject, err)))
		}
	}
	if err := batchError(parts.store.SendBatch(ctx, all)); !errors.Is(err, outcome.ErrDuplicate) {
		return failed("send packed", err)
	}
	return nil
}
