package request

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/routing/internal/handler"
)

// maxQueuedCasts is how many at-most-once messages of a kind may wait for a handler slot. Further ones are dropped.
const maxQueuedCasts = 16 << 10

// dropLogInterval limits how often dropped messages of a kind are logged.
const dropLogInterval = 10 * time.Second

// enqueueCast queues an at-most-once message until its kind has a free handler slot and is not paused, because there is
// no caller that could react to a refusal. Queued messages start in arrival order.
func (s *Server) enqueueCast(m *nats.Msg, k *kind) {
	if k.casts == nil {
		k.casts = make(chan *nats.Msg, maxQueuedCasts)
		s.reading.Add(1)
		go s.serveLoop(func() (*nats.Msg, *kind) {
			select {
			case m := <-k.casts:
				if k.AcquireSlot(s.ctx, handler.Call) == nil {
					k.waiting.Add(-1)
					k.running.Add(1)
					return m, k
				}
			case <-s.ctx.Done():
			}
			s.reading.Done()
			return nil, nil
		})
	}
	k.waiting.Add(1)
	select {
	case k.casts <- m:
	default:
		k.waiting.Add(-1)
		k.dropped++
		if now := time.Now(); now.Sub(k.dropLoggedAt) >= dropLogInterval {
			s.log.Warn("dropping at-most-once messages because the queue is full: raise Concurrency or send durable messages",
				"kind", k.Name, "dropped", k.dropped, risk.Attr())
			k.dropLoggedAt = now
		}
	}
}
