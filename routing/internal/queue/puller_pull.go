package queue

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/routing/internal/handler"
)

// mayPull reports whether the puller may send a pull request.
func (p *puller) mayPull() bool { return !p.leaving && !p.pullsSuspended && p.resumed() == nil }

// busySlots returns how many messages on this node take a slot, wait for one, or are being returned. Those within the
// quota of their kind do not count.
func (p *puller) busySlots() int {
	return p.inFlight.running - p.overflow.active - min(p.runs.countYielded(), p.maxYields)
}

func (p *puller) measureLoad() load {
	return load{now: time.Now(), busy: p.busySlots(), isShared: p.runner != nil && !p.isPooled && p.isReplicated.Load()}
}

// pull sends a request for the free capacity, if there is enough of it.
func (p *puller) pull(mayPull bool) {
	if p.isPooled {
		p.pullIntoPool(mayPull)
		return
	}
	if !mayPull || p.overflow.isFull() {
		return
	}

	l := p.measureLoad()
	capacity := p.slots
	if p.prefetch.isAllowed(l.now) && p.isUnlimited() {
		capacity = min(p.slots+p.runs.choosePrefetch(&p.prefetch), p.maxCapacity())
	}
	p.window.slots = p.pace.slowStart.limit(capacity, p.prefetch.backlog)

	n := p.window.nextBatchSize(l.busy)
	prefetched := p.window.slots - p.slots
	gainsNothing := l.busy >= p.slots && n < prefetched/2 // While no slot is free, a small pull can wait.
	if n == 0 || gainsNothing {
		return
	}

	switch mode, expiry := p.pace.chooseMode(l, p.health.isServed()); {
	case mode == pullForAll:
		maxBytes := 0
		if prefetched > 0 { // The next messages may be much larger than the recent ones.
			maxBytes = maxPrefetchBytes + int(p.q.NC.MaxPayload())
		}
		if n = p.window.limitBatchSize(n, int(p.maxBatch.Load())); n > 0 {
			p.sendPull(n, expiry, maxBytes)
		}
	case p.window.outstanding > 0: // A turn and a watch have one request at a time.
	case mode == pullInTurn:
		p.sendPull(1, expiry, 0)
	case mode == watchQueue:
		p.sendWatch()
		p.pace.noteWatch()
	}
}

// pullIntoPool tells the pool how many slots the kind can use, and sends the next watch or fetch if one is due.
func (p *puller) pullIntoPool(mayPull bool) {
	now := time.Now()
	limit := p.clusterLimit()
	slots := min(p.slots, cmp.Or(limit, p.slots))
	demand := p.fetcher.chooseDemand(&p.window, mayPull, limit > 0, now)
	reserved := p.runner.ReserveSlots(handler.Demand{Messages: demand, MaxSlots: slots, OnReserve: p.runs.signalSlotsChanged})

	capacity := slots - p.busySlots()
	if p.fetcher.trackBlocked(reserved > 0 && capacity <= 0, now) {
		time.AfterFunc(slotGrace, p.runs.signalSlotsChanged)
	}

	switch {
	case !mayPull || capacity <= 0 || p.window.outstanding > 0:
	case reserved > 0:
		n := p.window.limitBatchSize(min(reserved, capacity), int(p.maxBatch.Load()))
		p.window.abandonRequests() // A late status of the previous request must not end this one.
		p.sendPull(n, p.fetcher.beginFetch(n), 0)
	case p.fetcher.backlog == 0:
		p.sendWatch()
	}
}

// sendWatch sends a request that ends when the queue has a message.
func (p *puller) sendWatch() { p.sendPull(1, watchExpiry(p.config.InactiveThreshold), 1) }

// sendPull sends a pull request for n messages. If maxBytes is 0, their size is not limited.
func (p *puller) sendPull(n int, expiry time.Duration, maxBytes int) {
	if p.pullSub == nil {
		pulls, err := p.q.NC.ChanSubscribe(p.q.NC.NewInbox()+".>", p.inbox)
		if err != nil {
			return // The connection is closed.
		}
		p.pullSub, p.window.inbox = pulls, strings.TrimSuffix(pulls.Subject, ">")
		p.window.abandonRequests()
	}
	request := fmt.Appendf(nil, `{"batch":%d,"expires":%d,"max_bytes":%d`, n, expiry, maxBytes)
	if expiry > pullExpiry {
		request = fmt.Appendf(request, `,"idle_heartbeat":%d`, pullExpiry)
	}
	reply := p.window.addRequest(n, time.Now())
	_ = p.q.NC.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+p.stream+"."+p.name(), reply, append(request, '}'))
}

// cancelRequests drains the subscription of the pending requests, which the server then drops for lack of interest.
func (p *puller) cancelRequests() {
	if p.pullSub != nil {
		_ = p.pullSub.Drain()
		p.pullSub = nil
	}
	p.window.abandonRequests()
}

// stopPulling cancels the pending pull requests. Messages that have reached this node's
// server still arrive, and acceptDelivery returns them. Messages in transit between servers are lost, so it also
// requests a release. A leaving node does that once for all its pullers: see announceStop.
func (p *puller) stopPulling() {
	if p.pullSub == nil {
		return
	}
	p.cancelRequests()
	p.suspendPullsDuring(func(ctx context.Context) error {
		if err := p.q.NC.FlushWithContext(ctx); err != nil || p.leaveCtx.Err() != nil {
			return err
		}
		return p.q.NC.Publish(p.touchSubject(), []byte(stoppedPayload))
	})
}

// suspendPullsDuring runs do in the background, with retries, and sends no pull requests until it returns. A failure is
// ignored, because the next pull request runs into the same problem.
func (p *puller) suspendPullsDuring(do func(context.Context) error) {
	p.pullsSuspended = true
	p.background.run(func(ctx context.Context) error { return natsio.Retry(ctx, p.q.NC, do) },
		func(error) { p.pullsSuspended = false })
}

// handlePullStatus handles a status reply to a pull request: it has ended or was refused, or the consumer is unavailable.
func (p *puller) handlePullStatus(status nats.Header) {
	code, description := status.Get("Status"), status.Get("Description")
	switch {
	case code == "100": // The heartbeat of a watch.
		p.noteCaughtUp(p.q.Clock.Now())
		p.window.lastRequest = time.Now()
	case code == "408":
		p.noteCaughtUp(p.q.Clock.Now())
		p.pace.noteExpiredPull(p.isReplicated.Load(), time.Now())
	case description == watchEnded:
		p.fetcher.noteEndedWatch()
		p.pace.noteEndedWatch(p.measureLoad())
	case description == "Batch Completed":
	default:
		p.health.noteFailure()
		if strings.HasPrefix(description, "Exceeded ") || code == "400" {
			err := fmt.Errorf("consumer %s of %s: NATS refuses pull requests (%s): raise that limit with `nats consumer edit`",
				p.name(), p.stream, description)
			if p.health.noteRefusal(err) {
				p.q.Log.Error("cannot receive messages; retrying", "err", err)
			}
		}
		p.repairConsumer()
		return
	}

	p.health.noteServed()
	if code != "100" {
		missing, _ := strconv.Atoi(status.Get("Nats-Pending-Messages"))
		p.window.markReceived(missing)
	}
}

// handleSilence gives up a pull request that has got no reply.
func (p *puller) handleSilence() {
	p.window.abandonRequests()

	resubscribe, lookUp := p.health.noteSilence(natsio.PacerOf(p.q.NC).IsSlowing())
	if resubscribe && p.pullSub != nil {
		_ = p.pullSub.Unsubscribe() // It fails only if the connection is closed.
		p.pullSub = nil
	}
	if !lookUp {
		return
	}

	p.background.run(func(context.Context) error {
		_, err := p.fetchInfo(p.leaveCtx)
		return err
	}, func(err error) {
		p.health.noteLookup(err)
		if isLost(err) && !p.leaving && !p.pullsSuspended {
			p.repairConsumer()
		}
	})
}

// repairConsumer suspends pulling for a backoff, and recreates the consumer if it was deleted.
func (p *puller) repairConsumer() {
	p.window.abandonRequests()
	delay := p.health.beginRepair(p.leaveCtx)
	began := time.Now()

	p.suspendPullsDuring(func(ctx context.Context) error {
		// Only the next pull shows whether the consumer works: a full server can keep reporting that it has no leader.
		_ = p.recreateIfLost(ctx)
		// The cause may persist, so do not pull again immediately.
		natsio.Sleep(ctx, delay)
		natsio.PacerOf(p.q.NC).Pause(p.leaveCtx, began)
		return nil
	})
}
