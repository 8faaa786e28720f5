package membership

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/kvregistry"
)

// ours is a Catga cluster: n-1 members in this process, and the member under test.
type ours struct {
	servers *bench.Servers
	n       int
	deaths  *deaths
	crowd   *crowd
	// formed and subjects count clusters and members under test, so that each gets a unique name.
	formed, subjects int
}

// names returns n IDs.
func names(prefix string, n int) []string {
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprintf("%s%05d", prefix, i)
	}
	return ids
}

// everybody returns a condition that holds for a fresh view with n members.
func everybody(n int) func(*member, kvregistry.View) bool {
	return func(_ *member, v kvregistry.View) bool { return len(v.Members) == n && !v.Stale }
}

// newCrowd returns an empty crowd for a new cluster.
func (o *ours) newCrowd() *crowd {
	o.formed++
	return &crowd{cluster: fmt.Sprintf("bench%d-%d", o.n, o.formed), url: o.servers.URL(), deaths: o.deaths}
}

func (o *ours) form(ctx context.Context, rounds int) (m measured, err error) {
	for range rounds {
		took, err := o.formOne(ctx)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
	}
	m.note = fmt.Sprintf("%d members connect and join at a time, including bucket creation", min(atOnce, o.n))
	return m, nil
}

func (o *ours) formOne(ctx context.Context) (float64, error) {
	c := o.newCrowd()
	defer c.close()
	start := time.Now()
	if err := c.join(ctx, names("n", o.n)); err != nil {
		return 0, err
	}
	took, err := c.see(ctx, o.n).since(start)
	if err != nil {
		return 0, err
	}
	return took, c.truth()
}

func (o *ours) start(ctx context.Context) error {
	o.crowd = o.newCrowd()
	if err := o.crowd.join(ctx, names("n", o.n-1)); err != nil {
		return err
	}
	return o.crowd.watch(ctx, everybody(o.n-1)).seen()
}

func (o *ours) join(ctx context.Context, rounds int) (m measured, err error) {
	for range rounds {
		took, err := o.joinOne(ctx)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
	}
	return m, nil
}

func (o *ours) joinOne(ctx context.Context) (float64, error) {
	id := o.name("s")
	m, err := o.crowd.dial(ctx, o.servers.URL(), id)
	if err != nil {
		return 0, err
	}
	defer o.crowd.remove(m)
	seen := o.crowd.watch(ctx, func(w *member, v kvregistry.View) bool { return w == m || is(v, id, 0) })
	start := time.Now()
	if err := m.reg.Join(ctx); err != nil {
		return 0, fmt.Errorf("%s: %w", id, err)
	}
	took, err := seen.since(start)
	if err != nil {
		return 0, err
	}
	return took, m.reg.Leave(ctx)
}

// name returns an unused ID.
func (o *ours) name(prefix string) string {
	o.subjects++
	return fmt.Sprintf("%s%d", prefix, o.subjects)
}

// begin starts a process with one member and waits until all others see it.
func (o *ours) begin(ctx context.Context, id string) (*subject, error) {
	s, err := launch(joinOrder{URL: o.servers.URL(), Cluster: o.crowd.cluster, IDs: []string{id}})
	if err != nil {
		return nil, err
	}
	if err := s.joined(); err != nil {
		s.kill()
		return nil, err
	}
	if err := o.seen(ctx, id, 0).seen(); err != nil {
		s.kill()
		return nil, err
	}
	// A random delay keeps the fault out of phase with the probes.
	if err := pause(ctx, rand.N(time.Second)); err != nil {
		s.kill()
		return nil, err
	}
	return s, nil
}

// seen watches for all members to see the node with an incarnation greater than after.
func (o *ours) seen(ctx context.Context, id string, after uint64) *sighting {
	return o.crowd.watch(ctx, func(_ *member, v kvregistry.View) bool { return is(v, id, after) })
}

// gone watches for all members to see that the subject's incarnation has ended.
func (o *ours) gone(ctx context.Context, s *subject) *sighting {
	id := s.ids[0]
	incarnation := s.incarnations[id]
	return o.crowd.watch(ctx, func(_ *member, v kvregistry.View) bool { return gone(v, id, incarnation) })
}

func (o *ours) crash(ctx context.Context, rounds int) (m measured, err error) {
	for range rounds {
		id := o.name("c")
		s, err := o.begin(ctx, id)
		if err != nil {
			return m, err
		}
		o.deaths.expect(id)
		seen := o.gone(ctx, s)
		start := time.Now()
		s.kill()
		took, err := seen.since(start)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
	}
	m.note = "SIGKILL of a process"
	return m, nil
}

func (o *ours) noticeHang(ctx context.Context, rounds int) (m measured, err error) {
	for range rounds {
		took, err := o.noticeOneHang(ctx)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
	}
	m.note = "SIGSTOP of a process, until it is Unready"
	return m, nil
}

func (o *ours) noticeOneHang(ctx context.Context) (float64, error) {
	id := o.name("u")
	s, err := o.begin(ctx, id)
	if err != nil {
		return 0, err
	}
	defer s.kill()
	o.deaths.expect(id)

	noticed := o.crowd.watch(ctx, func(_ *member, v kvregistry.View) bool {
		m, _ := v.Member(id)
		return m.Unready
	})
	start := time.Now()
	if err := s.proc.Stop(); err != nil {
		return 0, err
	}
	took, err := noticed.since(start)
	if err != nil {
		return 0, err
	}

	// The next sample must not begin with a suspect in the cluster.
	s.kill()
	return took, o.gone(ctx, s).seen()
}

func (o *ours) hang(ctx context.Context, rounds int) (m measured, err error) {
	id := o.name("h")
	s, err := o.begin(ctx, id)
	if err != nil {
		return m, err
	}
	defer s.kill()
	defer o.deaths.expect(id) // It is killed on return.
	var backs []float64
	for range rounds {
		o.deaths.expect(id)
		seen := o.gone(ctx, s)
		start := time.Now()
		if err := s.proc.Stop(); err != nil {
			return m, err
		}
		took, err := seen.since(start)
		if err != nil {
			return m, err
		}
		m.samples = append(m.samples, took)
		again := o.seen(ctx, id, s.incarnations[id])
		start = time.Now()
		if err := s.proc.Resume(); err != nil {
			return m, err
		}
		back, err := again.since(start)
		if err != nil {
			return m, err
		}
		backs = append(backs, back)
		v := o.crowd.all()[0].reg.View()
		if now, ok := v.Member(id); ok {
			s.incarnations[id] = now.Incarnation
		}
		o.deaths.back(id)
		if err := pause(ctx, time.Second+rand.N(time.Second)); err != nil {
			return m, err
		}
	}
	slices.Sort(backs)
	m.note = fmt.Sprintf("SIGSTOP of a process; after SIGCONT all see it again within %.3f s (median)", bench.Median(backs))
	return m, nil
}

func (o *ours) falseDeaths() int { return o.deaths.count() }

func (o *ours) close() {
	if o.crowd != nil {
		o.crowd.close()
	}
}
