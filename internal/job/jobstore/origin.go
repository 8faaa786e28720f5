package jobstore

import "context"

// Origin is what the handler of a job needs to know about its message beyond what other handlers see.
type Origin struct {
	Incarnation string // of the job, or empty for a plain message
	Replayed    bool   // whether the message has just been a dead letter
}

type originKey struct{}

// WithOrigin returns a context from which [OriginOf] returns o.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	if o == (Origin{}) {
		return ctx
	}
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the origin of the message whose handler got ctx.
func OriginOf(ctx context.Context) Origin {
	o, _ := ctx.Value(originKey{}).(Origin)
	return o
}
