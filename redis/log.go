package redis

import (
	"context"
	"log/slog"
)

// outageLog logs the start and the end of an outage, rather than every failed attempt.
type outageLog struct {
	log       *slog.Logger // may be nil
	operation string
	failing   bool
}

// recordAttempt records the outcome of one attempt. Attempts that ctx interrupted are ignored.
func (o *outageLog) recordAttempt(ctx context.Context, err error) {
	if ctx.Err() != nil || o.log == nil || o.failing == (err != nil) {
		return
	}
	o.failing = err != nil
	if o.failing {
		o.log.Warn(o.operation+" failed; retrying", "err", addAdvice(err))
	} else {
		o.log.Info(o.operation + " recovered")
	}
}
