package events

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	suiteName     = "events"
	defaultRounds = 5
	publishers    = 32
	pause         = 5 * time.Millisecond // between the events of a latency case
	stallTimeout  = 30 * time.Second

	ours      = "ours"
	plain     = "jetstream"
	watermill = "watermill"
)

// scenario is one case of the suite.
type scenario struct {
	name    string
	latency bool
	ordered bool
	mixed   bool // an event of another kind precedes each one
}

var scenarios = []scenario{
	{name: "throughput"},
	{name: "throughput-ordered", ordered: true},
	{name: "latency", latency: true},
	{name: "latency-ordered", latency: true, ordered: true},
	{name: "latency-mixed", latency: true, ordered: true, mixed: true},
}

// Suite is the suite "events".
type Suite struct {
	groups, members, events int
	servers                 func() int
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.groups, "groups", 3, "events: number of consumer groups")
	flags.IntVar(&s.members, "group-size", 2, "events: number of members per group")
	flags.IntVar(&s.events, "published", 9600, "events: number of events per round; a latency case publishes one in 50")
	s.servers = bench.ServersFlag(flags)
}

// Cases implements bench.Suite.
func (*Suite) Cases() (names []string) {
	for _, c := range scenarios {
		names = append(names, c.name)
	}
	return names
}

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target {
	againstPlain := func(r bench.Result) bool { return r.Peer == plain }
	return []bench.Target{
		{
			Case: "throughput", Says: "at least half that of plain JetStream", Applies: againstPlain,
			Met: func(r bench.Result) bool { return *r.Ratio >= 0.5 },
		},
		{
			Case: "latency", Says: "at most 3 times that of plain JetStream", Applies: againstPlain,
			Met: func(r bench.Result) bool { return *r.Ratio <= 3 },
		},
		{
			Case: "latency-ordered", Says: "at most 6 times that of plain JetStream", Applies: againstPlain,
			Met: func(r bench.Result) bool { return *r.Ratio <= 6 },
		},
	}
}

// Run implements bench.Suite. A single server is measured twice: with its default sync interval, and syncing each write.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	if s.groups < 1 || s.members < 1 || s.events < 50 {
		return errors.New("-groups and -group-size must be at least 1, and -published at least 50")
	}
	err := s.runOn(ctx, out, opts, "", func() (*bench.Servers, error) { return bench.StartServers(s.servers()) })
	if err != nil || s.servers() > 1 {
		return err
	}
	return s.runOn(ctx, out, opts, "synced", func() (*bench.Servers, error) { return bench.StartSynced(0) })
}

func (s *Suite) runOn(
	ctx context.Context, out *bench.Printer, opts bench.Options, storage string, start func() (*bench.Servers, error),
) error {
	servers, err := start()
	if err != nil {
		return err
	}
	defer servers.Close()
	sides := []*side{{name: ours}, {name: plain}, {name: watermill}}
	for i, start := range []func(*side, context.Context, setup) error{(*side).startCatga, (*side).startPlain, (*side).startWatermill} {
		sides[i].latencies = make(chan time.Duration, 2*s.groups*s.events) // A redelivery must not block a handler.
		defer sides[i].close()
		if err := start(sides[i], ctx, setup{servers.URL(), s.servers(), s.groups, s.members}); err != nil {
			return fmt.Errorf("start %s: %w", sides[i].name, err)
		}
	}
	for _, c := range scenarios {
		if !opts.Wants(c.name) {
			continue
		}
		r := bench.Result{
			Suite: suiteName, Case: c.name, Servers: s.servers(), Transport: storage, Nodes: s.groups * s.members,
			Unit: "1/s", LowerIsBetter: c.latency, Note: fmt.Sprint(s.groups, " groups"),
		}
		if c.latency {
			r.Unit = "ms"
		}
		if err := s.compare(out, r, c, servers, sides, cmp.Or(opts.Rounds, defaultRounds)); err != nil {
			return err
		}
	}
	return nil
}

// compare measures all sides in each round, in rotating order, and prints one line per peer.
func (s *Suite) compare(out *bench.Printer, r bench.Result, c scenario, servers *bench.Servers, sides []*side, rounds int) error {
	samples, cpu := map[string][]float64{}, map[string]time.Duration{}
	usedCPU := func() time.Duration {
		u, _ := servers.Usage() // It only feeds the note.
		return u.CPU + bench.ProcessorTime()
	}
	for round := range rounds + 1 {
		for i := range sides {
			side, measure, events := sides[(i+round)%len(sides)], s.measureThroughput, s.events
			if c.latency {
				measure, events = s.measureLatency, s.events/50
			}
			if round == 0 { // The first round is a warm-up.
				events = events/10 + 1
			}
			before := usedCPU()
			value, err := measure(side, c, events)
			if err != nil {
				return fmt.Errorf("%s: %s: %w", c.name, side.name, err)
			}
			if round > 0 {
				samples[side.name] = append(samples[side.name], value)
				cpu[side.name] += (usedCPU() - before) / time.Duration(rounds*events)
			}
		}
	}
	for _, peer := range []string{plain, watermill} {
		line := r.Of(samples[ours]).Beside(peer, samples[peer])
		if !c.latency {
			line.Note += fmt.Sprintf("; CPU per event: %d µs, theirs %d µs", cpu[ours].Microseconds(), cpu[peer].Microseconds())
		}
		out.Print(line)
	}
	return nil
}

func newEvent(order int) paid {
	return paid{Sent: time.Now().UnixNano(), Order: fmt.Sprint("order-", order), Note: strings.Repeat("x", 100)}
}

// receive returns the latencies of n handler runs, in milliseconds.
func (s *side) receive(n int) (all []float64, err error) {
	stalled := time.NewTimer(stallTimeout)
	defer stalled.Stop()
	for len(all) < n {
		select {
		case d := <-s.latencies:
			all = append(all, d.Seconds()*1000)
			stalled.Reset(stallTimeout)
		case <-stalled.C:
			return nil, fmt.Errorf("only %d of %d handler runs took place", len(all), n)
		}
	}
	return all, nil
}

// measureThroughput returns how many events per second are published and handled by every group.
func (s *Suite) measureThroughput(side *side, c scenario, events int) (float64, error) {
	begin, errs := time.Now(), make([]error, publishers)
	var publishing sync.WaitGroup
	for p := range publishers {
		publishing.Go(func() {
			for i := p; i < events && errs[p] == nil; i += publishers {
				errs[p] = side.publish(newEvent(p), c.ordered)
			}
		})
	}
	publishing.Wait()
	if err := errors.Join(errs...); err != nil {
		return 0, err
	}
	_, err := side.receive(events * s.groups)
	return float64(events) / time.Since(begin).Seconds(), err
}

// measureLatency returns the median time from the call of publish to the start of a handler, for one event at a time.
func (s *Suite) measureLatency(side *side, c scenario, events int) (float64, error) {
	var all []float64
	idle := time.NewTimer(pause)
	defer idle.Stop()
	for i := range events {
		if c.mixed {
			if err := side.publish(viewed(newEvent(i)), false); err != nil {
				return 0, err
			}
		}
		idle.Reset(pause) // The pause lets each event find the system idle.
		<-idle.C
		if err := side.publish(newEvent(i), c.ordered); err != nil {
			return 0, err
		}
		some, err := side.receive(s.groups)
		if err != nil {
			return 0, err
		}
		all = append(all, some...)
	}
	slices.Sort(all)
	return bench.Median(all), nil
}
