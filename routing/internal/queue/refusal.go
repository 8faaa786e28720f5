package queue

import (
	"fmt"
	"sync"
)

// toleratedRefusals is how many consecutive pull requests the server may refuse before that is reported. The first refusal
// is how a puller learns of max_request_batch, because the repair that follows reads the consumer's configuration.
const toleratedRefusals = 2

// refusalState tracks the pull requests that the server has refused for exceeding a limit of the consumer.
type refusalState struct {
	count int // consecutive refusals; belongs to the event loop

	mu  sync.Mutex
	err error // set while count exceeds toleratedRefusals
}

// recordRefusal counts a refused pull request, and reports a limit to which the puller cannot adapt.
func (p *puller) recordRefusal(description string) {
	p.refusals.count++
	if p.refusals.count != toleratedRefusals+1 {
		return
	}
	err := fmt.Errorf("consumer %s of %s: NATS refuses pull requests (%s): raise that limit with `nats consumer edit`",
		p.name(), p.stream, description)
	p.q.Log.Error("cannot receive messages; retrying", "err", err)
	p.refusals.setErr(err)
}

// recordServedPull records that the consumer has accepted a pull request.
func (p *puller) recordServedPull() {
	p.repairs.Reset()
	p.isRepairing.Store(false)
	if p.refusals.count > toleratedRefusals {
		p.refusals.setErr(nil)
	}
	p.refusals.count = 0
}

func (s *refusalState) setErr(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
}

func (s *refusalState) check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
