package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
)

// oldSendersError ends an attempt to join with MailNone. It lists the members whose broadcasts would skip the node silently.
type oldSendersError struct{ members []string }

func (e *oldSendersError) Error() string {
	return fmt.Sprintf("the members %v do not know MailNone", e.members)
}

// checkSenders returns an *oldSendersError if a joining node has MailNone beside members that do not know that policy.
// A member that rejoins keeps its policy.
func (n *Node) checkSenders(ctx context.Context, mail MailPolicy) error {
	n.mu.Lock()
	isJoining := n.phase == phaseJoining
	n.mu.Unlock()
	if mail != MailNone || !isJoining || len(n.router.Kinds()) == 0 {
		return nil
	}

	if err := n.registry.Load().Wait(ctx, func(kvregistry.View) bool { return true }); err != nil {
		return err
	}

	old := nodeInternals{n}.MembersBelow(wire.LevelMailNone)
	old = slices.DeleteFunc(old, func(id string) bool { return id == n.id }) // This process replaces that one.
	if len(old) > 0 {
		return &oldSendersError{old}
	}
	return nil
}
