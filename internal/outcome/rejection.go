package outcome

import "context"

type rejectionKey struct{}

// OnRejection returns a context on which [ReportRejection] calls f. Tracing middleware uses it to learn that a job has
// failed although its message is acknowledged, which the middleware sees as a nil error.
func OnRejection(ctx context.Context, f func(error)) context.Context {
	return context.WithValue(ctx, rejectionKey{}, f)
}

// ReportRejection passes err to the function that [OnRejection] has attached to ctx, if there is one.
func ReportRejection(ctx context.Context, err error) {
	if f, ok := ctx.Value(rejectionKey{}).(func(error)); ok {
		f(err)
	}
}
