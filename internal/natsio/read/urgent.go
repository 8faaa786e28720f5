package read

import (
	"context"

	"github.com/catga/catga-go/internal/natsio"
)

type urgencyKey struct{}

// Urgently returns a context whose requests keep the pace of a failover in an outage, and do not queue behind those of other
// callers. It is for the few requests whose delay ends a term or holds up a successor.
func Urgently(ctx context.Context) context.Context {
	return context.WithValue(natsio.Unpaced(ctx), urgencyKey{}, true)
}

func isUrgent(ctx context.Context) bool { return ctx.Value(urgencyKey{}) != nil }
