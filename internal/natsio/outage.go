package natsio

import (
	"cmp"
	"time"

	"github.com/catga/catga-go/internal/wire"
)

// A failover is over within a few election timeouts, and frequent attempts find its new leader early. Trouble that lasts
// longer is an outage, in which the same attempts from every node would take the CPU time that the servers need for their
// elections. A Pacer times two kinds of trouble, because they end differently:
//
//   - No leader answers, so NATS has no quorum or is overloaded. The polls for a leader back off in a cluster of any size,
//     until any leader answers. Lease renewals keep their schedule, so the first one that succeeds ends that backoff.
//   - Requests fail. A large cluster slows its retries until none fails, because most of its Raft groups are still electing
//     when the first leader answers.
//
// Both belong to the connection. A backoff per request would start over with each retry, and would outlast the outage.

const (
	// failoverElections is the length of a failover in election timeouts. Nothing slows down during that time.
	failoverElections = 3
	// failureGap is the longest time between the end of a pause and the next failure of the same outage.
	failureGap = RequestTimeout + 500*time.Millisecond
	// maxPollBackoff is the longest delay between two polls for a request.
	maxPollBackoff = 3 * time.Second
	// pollGap is the longest time between the polls of one outage. A connection that stops asking never sees its end.
	pollGap = 2 * maxPollBackoff
)

// trouble is a period that lasts for as long as it is extended. The zero value is over.
type trouble struct{ began, until time.Time }

func (t *trouble) extend(now time.Time, by time.Duration) {
	if now.After(t.until) {
		t.began = now
	}
	if until := now.Add(by); until.After(t.until) {
		t.until = until
	}
}

// outageAge returns by how much the trouble has outlasted a failover, and false if it has not or is over.
func (t *trouble) outageAge(now time.Time, electionTimeout time.Duration) (time.Duration, bool) {
	age := now.Sub(t.began) - failoverElections*electionTimeout
	if now.After(t.until) || age < 0 {
		return 0, false
	}
	return age, true
}

// SetElectionTimeout records the election timeout of the servers.
func (p *Pacer) SetElectionTimeout(timeout time.Duration) { p.electionTimeout.Store(int64(timeout)) }

// ElectionTimeout returns that timeout, or the one of a stock nats-server until a read has needed it.
func (p *Pacer) ElectionTimeout() time.Duration {
	return cmp.Or(time.Duration(p.electionTimeout.Load()), wire.StockElectionTimeout)
}

// extendFailures notes that a request has failed, and that the next attempt follows a pause.
func (p *Pacer) extendFailures(pause time.Duration) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures.extend(time.Now(), pause+failureGap)
}

// RecordNoLeader notes that a request has found no leader or is overdue, which is a failure too.
func (p *Pacer) RecordNoLeader() {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	p.noLeader.extend(now, pollGap)
	p.failures.extend(now, failureGap)
}

// RecordQuorum notes that some leader was in contact with a majority at the given time.
func (p *Pacer) RecordQuorum(at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !at.Before(p.noLeader.began) {
		p.noLeader = trouble{}
	}
}

// PollDelay returns the least delay between two polls for a leader, with jitter. It doubles with each poll of an outage.
func (p *Pacer) PollDelay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	age, _ := p.noLeader.outageAge(time.Now(), p.ElectionTimeout())
	return Jitter(min(age, maxPollBackoff))
}
