package dashboard

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
)

type pausedKind struct {
	Kind        string    `json:"kind"`
	Since       time.Time `json:"since"`
	Unconfirmed []string  `json:"unconfirmed,omitempty"`
}

// servePausedKinds lists the cluster-wide pauses, including those of kinds that have no handler.
func (h *handler) servePausedKinds(r *http.Request) (any, error) {
	all, err := h.inspector.node.PausedKinds(r.Context())
	kinds := []pausedKind{}
	for _, p := range all {
		kinds = append(kinds, pausedKind{p.Kind, p.Since.UTC(), p.Unconfirmed})
	}
	return map[string]any{"kinds": kinds}, err
}

// applyPause returns the route that pauses or resumes a kind, either on nodes or in the whole cluster.
func (h *handler) applyPause(
	onNodes func(context.Context, string, []string) error, inCluster func(*cluster.Node, context.Context, string) error,
) route {
	return func(r *http.Request) (any, error) {
		var q struct {
			Nodes      []string `json:"nodes"`
			Persistent bool     `json:"persistent"`
		}
		switch err := decodeRequest(r, &q); {
		case err != nil:
			return nil, err
		case q.Nodes != nil && len(q.Nodes) == 0 || slices.Contains(q.Nodes, ""):
			return nil, badRequest(`"nodes" is empty or has an empty ID. Omit it to select all nodes.`)
		case !q.Persistent:
			return struct{}{}, onNodes(r.Context(), r.PathValue("kind"), q.Nodes)
		case q.Nodes != nil:
			return nil, badRequest(`Specify either "nodes" or "persistent".`)
		}
		if err := h.inspector.checkConnected(); err != nil {
			return nil, err
		}
		return struct{}{}, h.inspector.explainError(inCluster(h.inspector.node, r.Context(), r.PathValue("kind")))
	}
}
