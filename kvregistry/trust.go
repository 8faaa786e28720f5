package kvregistry

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/kvregistry/internal/trust"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// ErrNotTrusted is the cause of a context from [Registry.Trusted] that was canceled because other nodes may declare
// this node dead.
var ErrNotTrusted = errors.New("this node may be declared dead")

// The attempts to renew the trust are trust.RenewalInterval apart, and up to maxRenewalInterval once it has expired. All
// nodes lose their trust together when NATS is overloaded, and their attempts must not keep it overloaded.
const maxRenewalInterval = 2 * time.Second

// trustMonitor tracks whether this node is trusted, that is, certain that it has not been declared dead. It turns the
// deadline that package trust computes into a context.
type trustMonitor struct {
	// parent is canceled when the registry stops.
	parent context.Context
	epoch  time.Time
	// until is the trust deadline in nanoseconds since epoch. Comparing it with the clock lets a process that was
	// paused see the expiry before any timer has fired.
	until atomic.Int64

	mu       sync.Mutex
	trust    trust.Trust
	trusted  bool
	ctx      context.Context // canceled when the trust expires
	cancel   context.CancelCauseFunc
	restored chan struct{} // closed when the trust is restored
	expiry   *time.Timer   // expires the trust even if the event loop is blocked
}

func newTrustMonitor(parent context.Context) *trustMonitor {
	s := &trustMonitor{parent: parent, epoch: time.Now(), restored: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancelCause(parent)
	s.cancel(ErrNotTrusted)
	return s
}

// isTrusted reports whether the trust deadline is still in the future.
func (s *trustMonitor) isTrusted() bool { return int64(time.Since(s.epoch)) < s.until.Load() }

// trustContext returns a context that is canceled when the trust expires. If it has already expired, the channel is
// closed when the trust is restored.
func (s *trustMonitor) trustContext() (context.Context, <-chan struct{}) {
	if !s.isTrusted() { // after a process pause, the timer may not have fired yet
		s.update(func(*trust.Trust, time.Time) {})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ctx, s.restored
}

// Trusted returns a context that is canceled, with the cause [ErrNotTrusted], before other nodes can declare this node
// dead. Use it to stop work that another node would take over. It is canceled 350 ms after the connection is lost, or
// 2.25 s after the last reply from beyond this node's NATS server. A reply counts only once this node has caught up with
// the view of the member that has sent it.
//
// If the node may already have been declared dead, the returned context is already canceled. Call Trusted again later
// to get a new one.
func (r *Registry) Trusted() context.Context {
	ctx, _ := r.trust.trustContext()
	return ctx
}

// update applies a change to the trust, then cancels or replaces the context and resets the timer to match.
func (s *trustMonitor) update(change func(t *trust.Trust, now time.Time)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	change(&s.trust, now)
	until := s.trust.Until()
	before := s.until.Swap(int64(until.Sub(s.epoch)))
	switch trusted := now.Before(until); {
	case s.trusted && !trusted:
		s.trust.End()
		s.cancel(ErrNotTrusted)
		s.restored = make(chan struct{})
	case !s.trusted && trusted:
		s.ctx, s.cancel = context.WithCancelCause(s.parent)
		close(s.restored)
	}
	if s.trusted = now.Before(until); s.trusted && s.until.Load() != before {
		if s.expiry == nil {
			s.expiry = time.AfterFunc(time.Hour, func() { s.update(func(*trust.Trust, time.Time) {}) })
		}
		s.expiry.Reset(until.Sub(now))
	}
}

// renewTrust records the state of the connection and seeks new proof of connectivity if the last one is old.
func (l *loop) renewTrust(now time.Time, connected bool) {
	own := l.keeper.Own()
	// The trust normally expires before the node is declared dead. If the view shows otherwise, the view wins over
	// replies from peers and over a read from a bucket leader that may be out of date.
	recorded := l.table.Member(own.ID)
	ended := own.Ended() || own.Token == "" || recorded.Token == own.Token && recorded.Ended()
	var renewal trust.Renewal
	l.trust.update(func(t *trust.Trust, now time.Time) {
		t.Connected(connected, now)
		t.SetViewCurrent(len(l.feed) > 0 || !l.catchUp.isBehind(l.table.Last(), l.prober.peerRevision.Load()))
		if ended {
			t.End()
		}
		if connected && !ended && !now.Before(l.nextRenewal) {
			renewal = t.BeginRenewal(now)
		}
	})
	if is := l.trust.isTrusted(); is != l.trusted {
		l.trusted, l.trustChanged = is, now
		l.catchUp.missed = true // a read shows whether the bucket is unreachable too
	}
	if renewal == (trust.Renewal{}) {
		return
	}
	l.nextRenewal = now.Add(trust.RenewalInterval)
	if !l.trusted && !l.trustChanged.IsZero() {
		l.nextRenewal = now.Add(retryDelay(now.Sub(l.trustChanged), trust.RenewalInterval, maxRenewalInterval))
	}
	if renewal.Confirm {
		l.wg.Go(func() { l.confirmMembership(own, now) })
	}
	// The replies extend the trust, even late ones.
	for _, token := range l.renewalPeers.chooseNext(l.table.Members(), l.cfg.Node, renewal.Probes) {
		l.wg.Go(func() { l.prober.awaitReply(l.ctx, token) })
	}
}

// confirmMembership renews the trust, as of the given time, if the bucket lists this incarnation as a live member.
func (l *loop) confirmMembership(own wire.Record, began time.Time) {
	defer l.trust.update(func(t *trust.Trust, now time.Time) { t.ConfirmationEnded(began, now) })
	// A bucket leader that has lost its quorum keeps answering reads for up to 20 s, but it cannot commit a write.
	if l.prober.writeHeartbeat(l.ctx, own.Token) != nil {
		return
	}
	// On a slow link, the trust would expire during a second round trip.
	record := (*trust.Trust).CommittedByCluster
	if l.nc.ConnectedClusterName() == "" {
		record = (*trust.Trust).Committed
	}
	l.trust.update(func(t *trust.Trust, now time.Time) { record(t, began, now) })
	c, err := l.store.Get(l.ctx, own.ID)
	if m, _ := c.Member(); err == nil && m.Token == own.Token && !m.Ended() && m.Suspect == "" {
		l.trust.update(func(t *trust.Trust, _ time.Time) { t.Confirmed(began) })
	}
}

// peerRotation chooses the members that a renewal probes. Only a reply from another server counts, and random draws could
// miss the one member there until the trust has expired.
type peerRotation struct{ position uint32 }

// chooseNext returns the tokens of up to n live members other than self, continuing where the previous call stopped.
func (p *peerRotation) chooseNext(all []wire.Member, self string, n int) (tokens []string) {
	for i := 0; i < len(all) && len(tokens) < n; i++ {
		p.position = (p.position + 1) % uint32(len(all))
		if m := &all[p.position]; m.ID != self && m.State == wire.Alive {
			tokens = append(tokens, m.Token)
		}
	}
	return tokens
}
