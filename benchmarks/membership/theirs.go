package membership

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// peerName is the name of the baseline in results.
const peerName = "memberlist"

// theirs is a memberlist cluster: n-1 members in this process, and the member under test.
type theirs struct {
	n      int
	deaths *deaths
	crowd  []*peer

	mu       sync.Mutex
	subjects int
}

// gather creates n members that join concurrently.
func gather(n int, d *deaths) ([]*peer, error) {
	var (
		wg    sync.WaitGroup
		peers = make([]*peer, n)
		errs  = make([]error, n)
	)
	first, err := newPeer("n00000", d)
	if err != nil {
		return nil, err
	}
	peers[0] = first
	for i := 1; i < n; i++ {
		wg.Go(func() {
			p, err := newPeer(fmt.Sprintf("n%05d", i), d)
			if err != nil {
				errs[i] = err
				return
			}
			peers[i] = p
			_, errs[i] = p.list.Join([]string{first.address()})
		})
	}
	wg.Wait()
	peers = slices.DeleteFunc(peers, func(p *peer) bool { return p == nil })
	return peers, errors.Join(errs...)
}

// dismiss stops members without announcing their departure.
func dismiss(peers []*peer) {
	var wg sync.WaitGroup
	for _, p := range peers {
		p.mu.Lock()
		p.ended = true
		p.mu.Unlock()
	}
	for _, p := range peers {
		wg.Go(p.close)
	}
	wg.Wait()
}

// watchPeers waits in the background until ok returns true for the live members that each peer sees.
func watchPeers(ctx context.Context, peers []*peer, ok func(online map[string]bool) bool) *sighting {
	var watchers []func(context.Context) error
	for _, p := range peers {
		watchers = append(watchers, func(ctx context.Context) error { return p.wait(ctx, ok) })
	}
	return watchFor(ctx, watchers)
}

func present(name string) func(map[string]bool) bool {
	return func(online map[string]bool) bool { return online[name] }
}

func absent(name string) func(map[string]bool) bool {
	return func(online map[string]bool) bool { return !online[name] }
}

func (t *theirs) form(ctx context.Context, rounds int) (m measured, err error) {
	for range rounds {
		start := time.Now()
		peers, err := gather(t.n, t.deaths)
		if err != nil {
			dismiss(peers)
			return m, err
		}
		took, err := watchPeers(ctx, peers, func(online map[string]bool) bool { return len(online) == t.n }).since(start)
		dismiss(peers)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
	}
	return m, nil
}

func (t *theirs) start(ctx context.Context) (err error) {
	if t.crowd, err = gather(t.n-1, t.deaths); err != nil {
		return err
	}
	return watchPeers(ctx, t.crowd, func(online map[string]bool) bool { return len(online) == t.n-1 }).seen()
}

func (t *theirs) name(prefix string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.subjects++
	return fmt.Sprintf("%s%d", prefix, t.subjects)
}

func (t *theirs) join(ctx context.Context, rounds int) (m measured, err error) {
	for range rounds {
		took, err := t.joinOne(ctx)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
	}
	return m, nil
}

func (t *theirs) joinOne(ctx context.Context) (float64, error) {
	name := t.name("s")
	p, err := newPeer(name, nil)
	if err != nil {
		return 0, err
	}
	defer p.close()
	seen := watchPeers(ctx, t.crowd, present(name))
	start := time.Now()
	if _, err := p.list.Join([]string{t.crowd[0].address()}); err != nil {
		return 0, fmt.Errorf("memberlist %s: %w", name, err)
	}
	took, err := seen.since(start)
	if err != nil {
		return 0, err
	}
	t.deaths.expect(name)
	if err := p.list.Leave(10 * time.Second); err != nil {
		return 0, err
	}
	return took, watchPeers(ctx, t.crowd, absent(name)).seen()
}

// begin starts a process with one member and waits until all others see it.
func (t *theirs) begin(ctx context.Context, name string) (*peerSubject, error) {
	s, err := launchPeer(peerOrder{Name: name, Seed: t.crowd[0].address()})
	if err != nil {
		return nil, err
	}
	err = s.joined()
	if err == nil {
		err = watchPeers(ctx, t.crowd, present(name)).seen()
	}
	if err == nil {
		err = pause(ctx, rand.N(time.Second))
	}
	if err != nil {
		s.kill()
		return nil, err
	}
	return s, nil
}

func (t *theirs) crash(ctx context.Context, rounds int) (m measured, err error) {
	for range rounds {
		name := t.name("c")
		s, err := t.begin(ctx, name)
		if err != nil {
			return m, err
		}
		t.deaths.expect(name)
		seen := watchPeers(ctx, t.crowd, absent(name))
		start := time.Now()
		s.kill()
		took, err := seen.since(start)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
	}
	return m, nil
}

// noticeHang equals hang, because memberlist has no event for a suspected member.
func (t *theirs) noticeHang(ctx context.Context, rounds int) (measured, error) {
	return t.hang(ctx, rounds)
}

func (t *theirs) hang(ctx context.Context, rounds int) (m measured, err error) {
	name := t.name("h")
	s, err := t.begin(ctx, name)
	if err != nil {
		return m, err
	}
	defer s.kill()
	t.deaths.expect(name)
	for range rounds {
		seen := watchPeers(ctx, t.crowd, absent(name))
		start := time.Now()
		if err := s.proc.Stop(); err != nil {
			return m, err
		}
		took, err := seen.since(start)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
		again := watchPeers(ctx, t.crowd, present(name))
		if err := s.proc.Resume(); err != nil {
			return m, err
		}
		if err := again.seen(); err != nil {
			return m, err
		}
		if err := pause(ctx, time.Second+rand.N(time.Second)); err != nil {
			return m, err
		}
	}
	return m, nil
}

func (t *theirs) falseDeaths() int { return t.deaths.count() }

func (t *theirs) close() { dismiss(t.crowd) }
