package failover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	copies = 3
	// settleTime lets a restarted process catch up, and the others begin to monitor it.
	settleTime = 2 * time.Second
	// roundTimeout limits one restart and the failover that follows it.
	roundTimeout = 2 * time.Minute
)

type step string

const (
	joined  step = "joined"
	elected step = "elected"
	holding step = "holding" // A handler has started, and will not finish.
	handled step = "handled"
)

// event is a report of a copy. All copies run on one machine, so their times are comparable.
type event struct {
	Step    step
	Message string
	At      time.Time
	origin  *bench.Process
}

// trio runs three copies of a program that elect a leader.
type trio struct {
	role    string
	configs [copies]copyConfig
	// heartbeat is the interval of the probes or renewals. Kills happen at a random point of it.
	heartbeat time.Duration

	processes [copies]*bench.Process
	readers   sync.WaitGroup

	mu     sync.Mutex
	events []event
}

// measureKills kills and restarts the leader repeatedly, and then stops all copies.
func (t *trio) measureKills(ctx context.Context, kills int) (s samples, err error) {
	defer t.close()
	for i := range kills {
		if err := t.measureKill(ctx, &s); err != nil {
			return s, fmt.Errorf("kill %d: %w", i+1, err)
		}
	}
	return s, nil
}

func (t *trio) measureKill(ctx context.Context, s *samples) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if err := t.startMissing(ctx); err != nil {
		return err
	}
	natsio.Sleep(ctx, settleTime+rand.N(t.heartbeat))
	leader, err := t.await(ctx, elected, func(e event) bool { return slices.Contains(t.processes[:], e.origin) })
	if err != nil {
		return err
	}
	hasWork := t.role == roleService
	var held event
	if hasWork {
		if held, err = t.await(ctx, holding, func(e event) bool { return e.origin == leader.origin }); err != nil {
			return err
		}
	}

	killed := time.Now()
	t.kill(slices.Index(t.processes[:], leader.origin))
	next, err := t.await(ctx, elected, func(e event) bool { return e.At.After(killed) })
	if err != nil {
		return err
	}
	s.leader = append(s.leader, next.At.Sub(killed).Seconds())
	if !hasWork {
		return nil
	}
	again, err := t.await(ctx, handled, func(e event) bool { return e.Message == held.Message })
	if err != nil {
		return err
	}
	if again.At.Before(killed) {
		return errors.New("the leader lost its message before the kill: the machine may be overloaded")
	}
	s.work = append(s.work, again.At.Sub(killed).Seconds())
	return nil
}

// startMissing starts the copies that are not running, and waits until all have joined.
func (t *trio) startMissing(ctx context.Context) error {
	for i, running := range t.processes {
		if running != nil {
			continue
		}
		p, err := bench.StartRole(t.role)
		if err != nil {
			return err
		}
		t.processes[i] = p
		t.readers.Go(func() { t.readEvents(p) })
		if err := p.Tell(t.configs[i]); err != nil {
			return err
		}
	}
	for _, p := range t.processes {
		if _, err := t.await(ctx, joined, func(e event) bool { return e.origin == p }); err != nil {
			return err
		}
	}
	return nil
}

func (t *trio) readEvents(p *bench.Process) {
	for e := (event{origin: p}); p.Hear(&e) == nil; {
		t.mu.Lock()
		t.events = append(t.events, e)
		t.mu.Unlock()
	}
}

// await returns the latest matching event of a step, as soon as there is one.
func (t *trio) await(ctx context.Context, s step, matches func(event) bool) (event, error) {
	for {
		t.mu.Lock()
		events := t.events // Events are only appended.
		t.mu.Unlock()
		for _, e := range slices.Backward(events) {
			if e.Step == s && matches(e) {
				return e, nil
			}
		}
		if !natsio.Sleep(ctx, 20*time.Millisecond) {
			return event{}, fmt.Errorf("wait for the event %q: %w", s, ctx.Err())
		}
	}
}

func (t *trio) kill(i int) {
	if p := t.processes[i]; p != nil {
		p.Kill()
		t.processes[i] = nil
	}
}

func (t *trio) close() {
	for i := range copies {
		t.kill(i)
	}
	t.readers.Wait()
}
