package outcome

import (
	"context"
	"errors"

	"github.com/cenkalti/backoff/v4"
)

// LeavingKey is the key under which a handler's context has a func() bool that reports whether its node is leaving.
type LeavingKey struct{}

// IsHandover reports whether the handler that got ctx has returned err to hand its message to another node, which is no
// failure. A call to another node can fail with [ErrLeaving] too, so that error only counts while the handler's own node is
// leaving.
func IsHandover(ctx context.Context, err error) bool {
	if !errors.Is(err, ErrLeaving) {
		return false
	}

	_, isPermanent := errors.AsType[*backoff.PermanentError](err)
	isLeaving, _ := ctx.Value(LeavingKey{}).(func() bool)
	return !isPermanent && isLeaving != nil && isLeaving()
}
