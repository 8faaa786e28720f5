package routing

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/inspect/queued"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/request"
)

// askTimeout bounds the wait for each node, because a hung node remains a member for several seconds.
const askTimeout = time.Second

// Ask sends a control request to the given nodes, or to all members if ids is empty. answers holds the replies by
// node ID, and silent holds the errors of the nodes that did not reply within one second.
func (r *Router) Ask(
	ctx context.Context, ids []string, kind string, question []byte,
) (answers map[string][]byte, silent map[string]error, err error) {
	parts, err := r.openComponents()
	if err != nil {
		return nil, nil, err
	}
	answers, silent = map[string][]byte{}, map[string]error{}
	for _, id := range ids {
		silent[id] = outcome.NotDelivered(outcome.ErrNoMember)
	}
	var nodes []request.Node
	for _, m := range r.view.Load().Members {
		if !m.State.Ended() && (len(ids) == 0 || slices.Contains(ids, m.ID)) {
			nodes = append(nodes, request.Node{ID: m.ID, Token: m.Token})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for a, err := range parts.caller.Gather(ctx, nodes, request.Request{Kind: kind, Data: question}) {
		if err != nil {
			silent[a.Node.ID] = err
			continue
		}
		delete(silent, a.Node.ID)
		answers[a.Node.ID] = a.Data
	}
	return answers, silent, nil
}

// controlRunners returns the runners that reply to [Router.Ask], even while the node is leaving. Their kinds begin with a
// dash, so they cannot collide with message kinds.
func (r *Router) controlRunners() map[string]*handler.Runner {
	all := map[string]*handler.Runner{}
	answers := map[string]func(context.Context, []byte) ([]byte, error){
		queued.HeldKind: r.answerHeld, queued.DeadLetterKind: r.answerDeadLetter, pausesKind: r.answerPauses,
	}
	maps.Copy(answers, overview.Handlers(r.nc, r.cfg.Cluster, r))
	for kind, answer := range answers {
		all[kind] = handler.New(handler.Kind{
			Name: kind, ServeWhileLeaving: true, Log: r.cfg.Log,
			Handle: func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
				data, err := answer(ctx, m.Data)
				return handler.Answer{Data: data}, err
			},
		})
	}
	return all
}
