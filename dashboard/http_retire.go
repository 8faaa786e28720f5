package dashboard

import (
	"errors"
	"net/http"

	"github.com/catga/catga-go/cluster"
)

// reasonRetired is the Node.Reason of a retired node, which a State includes only while its mailbox holds messages.
const reasonRetired = "retired"

func (h *handler) retireNode(r *http.Request) (any, error) {
	var q struct {
		Mail cluster.MailPolicy `json:"mail"`
	}
	if err := decodeRequest(r, &q); err != nil {
		return nil, err
	}
	id := r.PathValue("id")
	err := h.inspector.node.Retire(r.Context(), id, q.Mail)
	if errors.Is(err, cluster.ErrNoMember) {
		return nil, &Problem{http.StatusNotFound, "no_such_node", "Node " + id + " does not exist."}
	}
	return struct{}{}, err
}
