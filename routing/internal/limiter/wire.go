package limiter

import (
	"encoding/json"
	"time"
)

// These are the RPC kinds of the package. User kinds never start with a dash.
const (
	// grantKind goes from the arbiter to a node. The request is a grant, and the reply is a report.
	grantKind = "-grant"
	// reportKind goes from a node to the arbiter whenever its counts have changed. The request is a report.
	reportKind = "-permits"
)

// counts describes the permits of one node during one term. No field ever decreases. The handlers that were running when
// the term began count as asked and granted.
type counts struct {
	Asked    uint64 `json:"asked,omitempty"`
	Granted  uint64 `json:"granted,omitempty"`
	Returned uint64 `json:"returned,omitempty"`
	Refunded uint64 `json:"refunded,omitempty"` // those of Returned for which no handler ran
}

// merge returns the later of two states of one node, field by field.
func (c counts) merge(other counts) counts {
	return counts{
		Asked: max(c.Asked, other.Asked), Granted: max(c.Granted, other.Granted),
		Returned: max(c.Returned, other.Returned), Refunded: max(c.Refunded, other.Refunded),
	}
}

// grant tells a node how many permits it has been granted. Without a term, it only asks for a report.
type grant struct {
	Kind         string `json:"kind"`
	Term         uint64 `json:"term,omitempty"` // the arbiter's fencing token
	Arbiter      string `json:"arbiter,omitempty"`
	ArbiterToken string `json:"arbiter_token,omitempty"`
	Token        string `json:"token,omitempty"` // the incarnation of the recipient
	Granted      uint64 `json:"granted,omitempty"`
}

// report is the state of a node's gate.
type report struct {
	Kind  string `json:"kind"`
	Term  uint64 `json:"term,omitempty"`  // the latest term that the node has seen
	Token string `json:"token,omitempty"` // from the latest grant
	counts
	// Idle is the time since the last handler started, or nil if none has. It carries a rate over to a new arbiter.
	Idle *time.Duration `json:"idle,omitempty"`
}

func decodeJSON[T any](data []byte) (v T) {
	_ = json.Unmarshal(data, &v) // Malformed input decodes as the zero value.
	return v
}

func encodeJSON(v any) []byte {
	data, _ := json.Marshal(v) // Numbers and strings cannot fail to encode.
	return data
}
