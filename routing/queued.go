package routing

import (
	"context"
	"encoding/json"

	"github.com/catga/catga-go/internal/jobrecord"
	"github.com/catga/catga-go/internal/queued"
	"github.com/catga/catga-go/internal/wire"
)

// Inspector returns the access to the cluster's waiting messages.
func (r internals) Inspector() (*queued.Inspector, error) {
	all, err := r.openComponents()
	if err != nil {
		return nil, err
	}
	all.inspectorOnce.Do(func() {
		jobs := &jobrecord.Store{NC: r.nc, Cluster: wire.Cluster(r.cfg.Cluster)}
		all.inspector = &queued.Inspector{
			NC: r.nc, JS: all.store.JS, Cluster: wire.Cluster(r.cfg.Cluster),
			Decode: all.store.DecodeQueued, DelayedSubject: all.store.DelayedSubject, MakeDue: all.store.MakeDue,
			Ask: r.Ask, Handlers: r.listHandlers, CancelJob: jobs.Cancel, Dispatchers: all.keys,
		}
	})
	return all.inspector, nil
}

// listHandlers returns the IDs of the members that handle a kind, including those that are leaving.
func (r *Router) listHandlers(kind string) (ids []string) {
	for _, m := range r.view.Load().Handlers(kind) {
		ids = append(ids, m.ID)
	}
	return ids
}

// answerHeld answers [queued.HeldKind].
func (r *Router) answerHeld(ctx context.Context, question []byte) ([]byte, error) {
	all, err := r.openComponents()
	if err != nil {
		return nil, err
	}
	var request queued.HeldRequest
	if err := json.Unmarshal(question, &request); err != nil {
		return nil, err
	}
	held, err := all.queue.Held(ctx, request)
	if err != nil || held == nil {
		return []byte("{}"), err
	}
	return json.Marshal(held)
}
