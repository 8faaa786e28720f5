package request

import (
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/routing/internal/handler"
)

// waitingLimit is how many at-most-once messages of a kind may wait for a place. The next one is
// dropped.
const waitingLimit = 16 << 10

// wait runs an at-most-once message when there is a place for it, also after a pause of its kind.
// Nobody would hear a refusal. They get their places in the order in which they arrive.
func (s *Server) wait(m *nats.Msg, k *kind) {
	if k.line == nil {
		k.line = make(chan *nats.Msg, waitingLimit)
		s.reading.Add(1)
		go s.each(func() (*nats.Msg, *kind) {
			select {
			case m := <-k.line:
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
	case k.line <- m:
	default:
		k.waiting.Add(-1)
		s.log.Debug("an at-most-once message was dropped: too many wait", "kind", k.Name)
	}
}
