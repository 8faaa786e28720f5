package topics

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	suiteName     = "topics"
	caseFollow    = "follow"
	defaultRounds = 5
	processes     = 3
	pause         = 20 * time.Millisecond // between consecutive messages

	ours = "ours"
	raw  = "raw"
)

// Suite is the suite "topics".
type Suite struct {
	followers, messages int
	servers             func() int
}

// Flags implements bench.Suite.
func (s *Suite) Flags(flags *flag.FlagSet) {
	flags.IntVar(&s.followers, "followers", 1000, "topics: number of followers, spread over 3 processes")
	flags.IntVar(&s.messages, "said", 50, "topics: number of messages per round, one every 20 ms")
	s.servers = bench.ServersFlag(flags)
}

// Cases implements bench.Suite.
func (*Suite) Cases() []string { return []string{caseFollow} }

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target {
	return []bench.Target{{
		Case: caseFollow, Says: "under 5 ms, and under twice the latency of a plain subscription",
		Met: func(r bench.Result) bool { return r.Ours < 5 && *r.Ratio < 2 },
	}}
}

// said is the benchmark's message. All processes share one clock, so its send time yields the latency.
type said struct {
	N    int
	Sent int64 // Unix time in nanoseconds
}

// Kind implements cluster.Message.
func (said) Kind() string { return "said" }

// Run implements bench.Suite.
func (s *Suite) Run(ctx context.Context, out *bench.Printer, opts bench.Options) error {
	servers, err := bench.StartServers(s.servers())
	if err != nil {
		return err
	}
	defer servers.Close()
	nc, err := cluster.Dial(ctx, servers.URL())
	if err != nil {
		return err
	}
	defer nc.Close()
	node, err := cluster.New(nc, cluster.Config{Cluster: "bench", Node: "sender"})
	if err != nil {
		return err
	}
	defer node.Close()
	if err := node.Join(ctx); err != nil {
		return err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: rawStream, Subjects: []string{rawSubject}, Replicas: s.servers()}); err != nil {
		return err
	}
	send := map[string]func(said) error{
		ours: func(m said) error { return node.Send(ctx, cluster.Topic(topic), m) },
		raw: func(m said) error {
			data, err := json.Marshal(m)
			if err == nil {
				_, err = js.Publish(ctx, rawSubject, data)
			}
			return err
		},
	}
	var procs []*bench.Process
	defer func() {
		for _, p := range procs {
			p.Kill()
		}
	}()
	for i := range processes {
		p, err := bench.StartRole(roleFollowers)
		if err != nil {
			return err
		}
		procs = append(procs, p)
		n := s.followers / processes
		if i < s.followers%processes {
			n++
		}
		if err := p.Tell(order{URL: servers.URL(), Followers: n}); err != nil {
			return err
		}
	}
	return s.compare(procs, send, out, cmp.Or(opts.Rounds, defaultRounds))
}

// compare measures both sides in each round.
func (s *Suite) compare(procs []*bench.Process, send map[string]func(said) error, out *bench.Printer, rounds int) error {
	samples := map[string][]float64{}
	for round := range rounds + 1 {
		for i := range 2 {
			side := []string{ours, raw}[(i+round)%2]
			lags, err := s.sample(procs, side, send[side])
			if err != nil {
				return fmt.Errorf("%s: %w", side, err)
			}
			if round > 0 { // The first round is a warm-up.
				samples[side] = append(samples[side], bench.Median(lags))
			}
		}
	}
	out.Print(bench.Result{
		Suite: suiteName, Case: caseFollow, Servers: s.servers(), Unit: "ms", LowerIsBetter: true,
		Note: fmt.Sprintf("the median of %d followers in %d processes", s.followers, processes),
	}.Of(samples[ours]).Beside(raw, samples[raw]))
	return nil
}

// sample sends one round of messages and returns their latencies at all followers, sorted.
func (s *Suite) sample(procs []*bench.Process, side string, send func(said) error) (lags []float64, err error) {
	var a answer
	if err := send(said{-1, time.Now().UnixNano()}); err != nil { // Each follower starts with this message.
		return nil, err
	}
	for _, p := range procs {
		if err := p.Tell(order{Side: side, Messages: s.messages}); err != nil {
			return nil, err
		}
	}
	for _, p := range procs { // Wait until all followers have started.
		if err := p.Hear(&a); err != nil || a.Err != "" {
			return nil, fmt.Errorf("follower process: %s %w", a.Err, err)
		}
	}
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for n := range s.messages {
		<-tick.C
		if err := send(said{n, time.Now().UnixNano()}); err != nil {
			return nil, err
		}
	}
	for _, p := range procs {
		a = answer{}
		if err := p.Hear(&a); err != nil || a.Err != "" {
			return nil, fmt.Errorf("follower process: %s %w", a.Err, err)
		}
		lags = append(lags, a.Lags...)
	}
	slices.Sort(lags)
	return lags, nil
}
