package cluster

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing"
)

// Call makes a remote procedure call: it sends the request q to one node and returns the reply. The reply type R is
// inferred from q. With [Any], calls are load-balanced round-robin over the nodes that handle the kind, and the
// caller's own node is the last resort; see [Pick]. Calls are not stored.
//
// If a node has not run the handler and will not, because it is gone, busy or leaving, the call fails over to another
// node. If a node is lost while the handler runs, the outcome is unknown, and the call fails over only with
// [Idempotent]. The call is bounded by ctx, or by 30 s if ctx has no deadline, and the handler gets the same deadline.
//
// If the handler fails, the error is a [*HandlerError] and the call is never retried. Any other error wraps
// [ErrNotDelivered] or [ErrUnknown], together with the cause.
func Call[Q Request[R], R any](ctx context.Context, n *Node, to One, q Q, opts ...CallOption) (R, error) {
	var answer R
	raw, err := n.router.Encode(q)
	if err != nil {
		return answer, fmt.Errorf("cluster: call: %w", err)
	}
	reply, err := n.CallRaw(ctx, to, raw, opts...)
	if err == nil {
		err = n.decodeReply("call", reply, &answer)
	}
	return answer, err
}

// decodeReply decodes the reply of a call. A reply that cannot be decoded makes the outcome unknown, because the
// handler has already run.
func (n *Node) decodeReply(op string, reply Raw, into any) error {
	if err := n.router.Decode(reply, into); err != nil {
		if len(reply.Data) == 0 {
			err = fmt.Errorf("the handler of %s returned no reply: register it with HandleCall", reply.Name)
		}
		return fmt.Errorf("cluster: %s: %w", op, outcome.Unknown(err))
	}
	return nil
}

// CallRaw is like [Call] for a request whose kind is known only at run time.
func (n *Node) CallRaw(ctx context.Context, to One, r Raw, opts ...CallOption) (Raw, error) {
	var o routing.CallOptions
	if len(opts) > 0 {
		o = buildCallOptions(opts)
	}
	ctx, endSend := n.parts.BeginSend(ctx, "call", r.Name)
	answer, err := n.router.Call(ctx, to, r, o)
	err = prefixError(err)
	endSend(err)
	return answer, err
}

func buildCallOptions(opts []CallOption) routing.CallOptions {
	var o routing.CallOptions
	for _, opt := range opts {
		if opt != nil {
			opt.applyToCall(&o)
		}
	}
	return o
}
