// Package hold is the protocol with which a backup makes all nodes hold their writes for a moment.
//
// Nothing is stored. A hold expires on each node by itself, so a backup that crashes leaves nothing paused. The requests
// are not calls, because observers and leaving nodes write too, but do not listen for calls.
package hold

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
)

// Step is what a request asks of the nodes.
type Step string

// The steps of a hold, in order.
const (
	Probe Step = "probe" // Only answer, so that no node is held in vain while another is absent.
	Begin Step = "begin" // Hold the writes.
	End   Step = "end"   // Release them, and say whether the hold has lasted.
)

type request struct {
	Step Step   `json:"step"`
	ID   string `json:"id"`
}

type reply struct {
	Token  string `json:"token"`
	Broken bool   `json:"broken,omitempty"`
}

// Serve answers the requests for a node until stop is called. token returns the node's incarnation token. A node whose
// user lacks the permissions stays silent.
func Serve(ctx context.Context, nc *nats.Conn, c wire.Cluster, token func() string) (stop func()) {
	if !access.AllowsSubscription(ctx, nc, c.HoldSubject()) || !access.Allows(ctx, nc, c.HoldReplySubject("*")) {
		return func() {}
	}
	holds := map[string]*write.Hold{} // The callbacks of a subscription run sequentially.
	sub, err := nc.Subscribe(c.HoldSubject(), func(m *nats.Msg) {
		var q request
		if json.Unmarshal(m.Data, &q) != nil {
			return
		}
		maps.DeleteFunc(holds, func(_ string, h *write.Hold) bool { return h.HasEnded() })
		answer := reply{Token: token()}
		switch q.Step {
		case Probe:
		case Begin:
			holds[q.ID] = write.BeginHold(nc)
		case End:
			answer.Broken = holds[q.ID] == nil || !holds[q.ID].End()
		default:
			return
		}
		data, _ := json.Marshal(answer) // It always encodes.
		_ = m.Respond(data)             // Without a reply, the backup tries again.
	})
	if err != nil { // The connection is closed, so the node writes nothing.
		return func() {}
	}
	return func() { _ = sub.Unsubscribe() } // It fails only if the connection is closed.
}

// Nodes are the members that have to confirm each step.
type Nodes struct {
	Cluster wire.Cluster
	IDs     map[string]string // by incarnation token
}

// Ask sends one step of the hold with the given ID, even if ctx is done. It returns nil if all nodes confirm it within
// write.MaxHold.
func (n Nodes) Ask(ctx context.Context, nc *nats.Conn, step Step, id string) error {
	if len(n.IDs) == 0 {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, write.MaxHold)
	defer cancel()
	before := nc.LastError()
	sub, err := nc.SubscribeSync(n.Cluster.HoldReplySubject(rand.Text()))
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }()   // It fails only if the connection is closed.
	data, _ := json.Marshal(request{step, id}) // It always encodes.
	if err := nc.PublishRequest(n.Cluster.HoldSubject(), sub.Subject, data); err != nil {
		return err
	}
	for silent := maps.Clone(n.IDs); len(silent) > 0; {
		m, err := sub.NextMsgWithContext(limited)
		if err != nil {
			for _, subject := range []string{n.Cluster.HoldSubject(), sub.Subject} {
				if err := access.Denied(nc, subject, before); err != nil {
					return err
				}
			}
			return fmt.Errorf("no answer from %.1000s: stop these nodes, or make sure that they are connected "+
				"and may use %s",
				strings.Join(slices.Sorted(maps.Values(silent)), ", "), n.Cluster.Subject(wire.Touch, ">"))
		}
		var answer reply
		if json.Unmarshal(m.Data, &answer) != nil {
			continue
		}
		if node, ok := silent[answer.Token]; ok && answer.Broken {
			return fmt.Errorf("node %s could not delay its writes long enough: run the backup closer to the NATS servers, "+
				"or under less load", node)
		}
		delete(silent, answer.Token)
	}
	return nil
}
