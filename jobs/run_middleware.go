package jobs

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobrun"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
)

// passage connects the two sides of the middleware around one call of a job handler. Middleware sees the handler's error
// and may change it, but the message has to do what the record says.
type passage struct {
	body    cluster.Raw // as it is stored
	verdict atomic.Pointer[verdict]
	inside  atomic.Bool // whether the message has reached the job's handler, and not left it yet
	yielded atomic.Bool // whether a run has given up the message's handler slot
}

// verdict is an error that the record of a job depends on.
type verdict struct {
	err  error
	mark jobrecord.Mark // of the record, if the error is that of a failed attempt
}

type passageKey struct{}

// passageOf returns the passage of a handler's context. It has none if a middleware has replaced the context.
func passageOf(ctx context.Context) *passage {
	if p, ok := ctx.Value(passageKey{}).(*passage); ok {
		return p
	}
	return &passage{}
}

// passMiddleware calls a job handler through its middleware.
func (w *worker) passMiddleware(ctx context.Context, m *cluster.Msg[cluster.Raw], next cluster.Handler) (reply cluster.Raw, err error) {
	if m.ID == "" {
		return next(ctx, m)
	}
	if isSkippedValue(m) {
		return cluster.Raw{}, w.pushAgain(ctx, m)
	}
	id, p := m.ID, &passage{body: m.Body}
	defer func() {
		v := p.verdict.Load()
		if v == nil || outcome.AsSnoozed(v.err) == nil {
			return
		}
		if panicked := recover(); panicked != nil {
			w.node.Config().Log.Error("middleware panicked after a job was suspended; the job is suspended regardless",
				"id", id, "panic", panicked)
		}
		err = v.err
	}()
	if w.middlewares > 0 {
		var toucher delayedTask
		toucher.start(ctx, touchDelay, func(ctx context.Context) { w.touchWhileHeld(ctx, id, p) })
		defer toucher.stop()
	}
	reply, err = next(context.WithValue(ctx, passageKey{}, p), m)
	if v := p.verdict.Load(); err == nil && v != nil && outcome.AsSnoozed(v.err) == nil {
		err = w.abandonJob(ctx, id, v)
	}
	return reply, err
}

// touchDelay is how long a middleware can hold a message before the job's record shows that.
const touchDelay = 10 * time.Second

// touchWhileHeld keeps the reconciler from taking a message for lost while a middleware blocks, until ctx is done.
func (w *worker) touchWhileHeld(ctx context.Context, id string, p *passage) {
	touch := jobrecord.Touch{Incarnation: jobrun.RunOf(ctx).Origin().Incarnation}
	ctx = jobstore.WithHolder(ctx, &jobstore.Holder{ID: id})
	for again := true; again; again = natsio.Sleep(ctx, heartbeatInterval) {
		if !p.inside.Load() {
			_, _ = w.records.Update(ctx, id, touch) // Without it, the job gets a second message, which is harmless.
		}
	}
}

// abandonJob fails a job whose message is about to be acknowledged, because a middleware has discarded its error.
func (w *worker) abandonJob(ctx context.Context, id string, v *verdict) error {
	ctx, cancel := jobstore.WithTimeout(context.WithoutCancel(ctx))
	defer cancel()
	reason := "a middleware has discarded the error, so the job is not retried: " + truncateError(v.err)
	_, err := w.records.Update(ctx, id, jobrecord.Abandon{Mark: v.mark, Error: reason})
	return err
}
