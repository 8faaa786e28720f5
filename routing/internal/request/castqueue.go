package request

import (
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/routing/internal/handler"
)

// maxQueuedCasts is how many at-most-once messages of a kind may wait for a handler slot. Further ones are dropped.
const maxQueuedCasts = 16 << 10

// enqueueCast queues an at-most-once message until its kind has a free handler slot and is not paused, because there is
// no caller that could react to a refusal. Queued messages start in arrival order.
func (s *Server) enqueueCast(m *nats.Msg, k *kind) {
	if k.casts == nil {
		k.casts = make(chan *nats.Msg, maxQueuedCasts)
		s.reading.Add(1)
		go s.serveLoop(func() (*nats.Msg, *kind) {
			select {
			case m := <-k.casts:
				if k.Enter(s.ctx, handler.Call) == nil {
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
		s.log.Debug("dropped an at-most-once message: the queue is full", "kind", k.Name)
	}
}
