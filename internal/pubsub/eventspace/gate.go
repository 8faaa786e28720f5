package eventspace

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
)

const (
	patience   = 10 * time.Second // how long publishers wait for a subscription that makes no progress
	maxStall   = time.Minute      // the same while it handles other events than its oldest, which frees no space
	raiseAfter = 2 * time.Second  // how long a subscriber waits for its own subscription before it raises the limit
	pollDelay  = 100 * time.Millisecond
	// maxRefusals gives a publisher that cannot measure the stream about the same patience.
	maxRefusals = int(patience / pollDelay)

	peekTimeout    = 250 * time.Millisecond // A publisher must not wait long for a check that the server repeats.
	storedOverhead = 40                     // The bytes that the server adds to a message.
)

// Publisher describes who publishes an event.
type Publisher struct {
	// Subscription is the kind of the subscription whose handler publishes, or empty.
	Subscription string
	// CannotWait is set for a caller that has a place to keep the event, and other work to do.
	CannotWait bool
}

// Gate admits events to the stream. The publishers of a kind wait in the order of their arrival. It is safe for concurrent
// use.
type Gate struct {
	*Space
	turns flight.Limiter[class]

	mu     sync.Mutex
	common allowance // for every class, while the stream is not crowded
	// classes is empty while the stream is not crowded.
	classes map[class]*classState
	// refuses is set if the last measurement has found a stream that refuses what the gate lets through by mistake.
	refuses        bool
	uncheckedUntil time.Time // Until then, only the server decides, because the stream could not be measured.
	uncheckedBy    error     // why the last measurement has failed, or nil
}

// classState is the result of the last measurement for a class in a crowded stream.
type classState struct {
	allowance
	obstacle obstacle
	refusal  error // why the class has to wait, or nil
	measured time.Time
	since    time.Time // when obstacle was first seen

	started   uint64    // the last event that the subscription in the way has started
	idleSince time.Time // when that or the obstacle has last changed
	oldest    string    // the subscription that holds the oldest event
}

// isStuck reports whether the class has waited long enough.
func (s classState) isStuck() bool {
	return s.measured.Sub(s.idleSince) >= patience || s.measured.Sub(s.since) >= maxStall
}

// waitsForItself reports whether a subscriber is kept waiting by its own backlog, directly or through other subscribers.
func (s classState) waitsForItself(subscription string) bool {
	isInTheWay := subscription == s.obstacle.subscription || subscription == s.oldest
	return subscription != "" && isInTheWay && s.measured.Sub(s.idleSince) >= raiseAfter
}

// obstacle describes what a class waits for. Any change of it counts as progress.
type obstacle struct {
	holder
	events uint64 // of the kind of the class
}

// NewGate returns a Gate for the stream of a Space.
func NewGate(s *Space) *Gate { return &Gate{Space: s, classes: map[class]*classState{}} }

// event is what the gate needs to know about a message.
type event struct {
	class
	subscription string // of the publisher
	size         int64
}

func (g *Gate) describe(m *nats.Msg, p Publisher) event {
	_, kind := g.groups.Names.ParseSubject(m.Subject)
	c := class{kind: kind, isSubscriber: p.Subscription != "", cannotWait: p.CannotWait}
	return event{class: c, subscription: p.Subscription, size: int64(m.Size()) + storedOverhead}
}

// TryAdmit is [Gate.Admit] if that needs neither a request nor a wait. Otherwise it returns false.
func (g *Gate) TryAdmit(m *nats.Msg, p Publisher) (done func(), ok bool) {
	e := g.describe(m, p)
	if !g.takeAllowance(e) {
		return nil, false
	}
	return g.beginWrite(e), true
}

// Admit waits until m fits into the stream. The caller must call done when its write has ended. The error wraps
// [outcome.ErrFull] if the subscription that is in the way makes no progress, or if ctx ends while m waits for it.
func (g *Gate) Admit(ctx context.Context, m *nats.Msg, p Publisher) (done func(), err error) {
	e := g.describe(m, p)
	if g.takeAllowance(e) {
		return g.beginWrite(e), nil
	}

	release, err := g.turns.Acquire(ctx, e.class)
	if err == nil {
		defer release()
		err = g.awaitRoom(ctx, e)
	}
	if err == nil {
		return g.beginWrite(e), nil
	}

	if refusal := g.recall(e.class).refusal; refusal != nil && ctx.Err() != nil {
		err = natsio.AddContextError(ctx, refusal)
	}
	return nil, outcome.NotDelivered(err)
}

// RetryRefused calls publish again while the server refuses m because the stream is full. err is the result of the last
// attempt. That happens if several nodes have filled the same room, or if this node cannot measure the stream.
func (g *Gate) RetryRefused(ctx context.Context, m *nats.Msg, p Publisher, err error, publish func() error) error {
	for n := 0; natsio.FullnessOf(err) == natsio.StreamFull; n++ {
		cause := g.forgetAllowances()
		if p.CannotWait || n == maxRefusals || !natsio.Sleep(ctx, natsio.DelayByCount(n, time.Millisecond, pollDelay)) {
			if cause != nil {
				err = fmt.Errorf("%w; this node cannot remove old events: %v", err, cause) //nolint:errorlint // ErrFull is the outcome.
			}
			return natsio.AddContextError(ctx, err)
		}

		done, refusal := g.Admit(ctx, m, p)
		if refusal != nil {
			return refusal
		}
		err = publish()
		done()
	}
	return err
}

func (g *Gate) beginWrite(e event) (done func()) {
	g.inFlight.Add(e.size)
	return func() { g.inFlight.Add(-e.size) }
}

// awaitRoom measures the stream until e fits. The caller must have the turn of its class.
func (g *Gate) awaitRoom(ctx context.Context, e event) error {
	for hasTriedRaise := false; !g.takeAllowance(e); {
		state := g.recall(e.class)
		if state.refusal == nil || time.Since(state.measured) >= pollDelay {
			var err error
			if state, err = g.measure(ctx, e); err != nil || state.refusal == nil {
				return err
			}
		}

		switch {
		case state.waitsForItself(e.subscription) && !hasTriedRaise:
			hasTriedRaise = true
			g.raiseLimit(ctx)
		case e.cannotWait, state.isStuck():
			return state.refusal
		}

		if !natsio.Sleep(ctx, pollDelay) {
			return outcome.Ended(ctx)
		}
	}
	return nil
}

// measure renews the allowances, and returns the state of the class of e. That has no refusal if e may be published.
func (g *Gate) measure(ctx context.Context, e event) (classState, error) {
	if !g.nc.IsConnected() || access.WasDenied(g.nc, "$JS.API.STREAM.INFO."+g.stream) {
		return classState{}, nil // The write waits for the connection, or needs no such permission.
	}

	m, err := g.peek(ctx)
	isCertain := err == nil && e.size <= m.room()
	switch {
	case err == nil && e.size > m.raisedLimit:
		return classState{}, fmt.Errorf("%w: the event is larger than %s: raise its limit with `catga streams set events`",
			outcome.ErrFull, g.stream)
	case isCertain:
	case ctx.Err() != nil:
		return classState{}, outcome.Ended(ctx)
	case err == nil, !g.mayRelyOnServer():
		err = natsio.Retry(ctx, g.nc, func(ctx context.Context) (err error) {
			m, err = g.makeSpace(ctx, func(u usage) bool { return u.roomFor(e.class, e.size) >= 0 })
			return err
		}, natsio.ManyRequests())
		if err != nil && !natsio.IsPermanent(err) {
			return classState{}, fmt.Errorf("make space in %s: %w", g.stream, err)
		}
	}

	if err != nil {
		g.suspendChecks(err)
		return classState{}, nil //nolint:nilerr // The server decides, and the write reports an outage.
	}
	return g.record(m, e), nil
}

// peek is the cheapest measurement, which is enough while the stream is not crowded.
func (g *Gate) peek(ctx context.Context) (measurement, error) {
	ctx, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()

	inFlight := g.inFlight.Load()
	info, err := read.PeekInfo(ctx, g.groups.JS, g.stream)
	if err != nil {
		return measurement{}, err
	}
	return measurement{usage: usageOf(info, inFlight), info: info}, nil
}

// record turns a measurement into allowances, and returns the new state of the class of e.
func (g *Gate) record(m measurement, e event) classState {
	g.mu.Lock()
	defer g.mu.Unlock()

	now := time.Now()
	g.uncheckedBy = nil
	g.refuses = m.info.Config.Discard == jetstream.DiscardNew
	g.common = newAllowance(m.room()-e.size, m.free(class{}), now)
	if e.size <= m.room() {
		clear(g.classes)
		return classState{}
	}

	state := classState{measured: now, since: now, idleSince: now}
	if room := m.roomFor(e.class, e.size); room >= 0 {
		state.allowance = newAllowance(room, m.free(e.class), now)
	} else {
		state.obstacle = m.findObstacle(e)
		state.refusal = g.explainRefusal(m, state.obstacle)
		state.started = findStarted(m.subs, state.obstacle.subscription)
		state.oldest = m.oldest.subscription
	}

	old := g.classes[e.class]
	if old != nil && old.refusal != nil && old.obstacle == state.obstacle {
		state.since = old.since
		if old.started == state.started {
			state.idleSince = old.idleSince
		}
	}
	g.classes[e.class] = &state
	return state
}

// findObstacle returns what keeps an event out of the stream.
func (m measurement) findObstacle(e event) obstacle {
	o := obstacle{holder: m.oldest, events: m.kinds[e.kind]}
	isOverShare := m.isByKind && e.size <= m.free(e.class)
	if h := findHolder(m.subs, e.kind); isOverShare && h.seq > 0 {
		o.holder = h
	}
	return o
}

func (g *Gate) explainRefusal(m measurement, o obstacle) error {
	remedy := "raise the limit with `catga streams set events`"
	if m.denial != "" {
		remedy += ", or let this NATS user publish to " + m.denial + ", which it needs to remove handled events"
	}

	switch {
	case m.hasHistory():
		return fmt.Errorf("%w: %s: this NATS user may not remove its old events, and no subscriber has done so: "+
			"allow it to publish to %s, as `catga permissions` does", outcome.ErrFull, g.stream, m.denial)
	case o.seq == 0:
		return fmt.Errorf("%w: %s: the events that are being published fill it: %s", outcome.ErrFull, g.stream, remedy)
	}
	return fmt.Errorf("%w: %s: the subscription %s has not handled the events that fill it: fix, resume or scale its handlers, "+
		"drop its backlog with `catga groups skip`, or %s", outcome.ErrFull, g.stream, o.subscription, remedy)
}

// takeAllowance reports whether e may be published without a measurement, and accounts for it.
func (g *Gate) takeAllowance(e event) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	now := time.Now()
	if now.Before(g.uncheckedUntil) || g.common.take(e.size, now) {
		return true
	}
	state := g.classes[e.class]
	return state != nil && state.take(e.size, now)
}

func (g *Gate) recall(c class) classState {
	g.mu.Lock()
	defer g.mu.Unlock()

	if state := g.classes[c]; state != nil {
		return *state
	}
	return classState{}
}

// mayRelyOnServer reports whether a failed measurement need not be repeated, because the stream refuses and was not crowded.
func (g *Gate) mayRelyOnServer() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.refuses && len(g.classes) == 0
}

// suspendChecks leaves the decision to the server for a while.
func (g *Gate) suspendChecks(cause error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.uncheckedUntil = time.Now().Add(natsio.RequestTimeout)
	g.uncheckedBy = cause
	clear(g.classes)
}

// forgetAllowances makes the next event of every class measure the stream. It returns why the last measurement has failed.
func (g *Gate) forgetAllowances() (cause error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.common = allowance{}
	g.uncheckedUntil = time.Time{}
	for _, state := range g.classes {
		state.allowance = allowance{}
	}
	return g.uncheckedBy
}
