package outcome

import "context"

type skipKey struct{}

// OnSkip returns a context on which [ReportSkip] calls f. A dispatcher uses it to refund the rate limit for a scheduled
// tick that was skipped, which it sees as a nil error.
func OnSkip(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, skipKey{}, f)
}

// ReportSkip calls the function that [OnSkip] has attached to ctx, if there is one.
func ReportSkip(ctx context.Context) {
	if f, ok := ctx.Value(skipKey{}).(func()); ok {
		f()
	}
}
