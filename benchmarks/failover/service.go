package failover

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/failover"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	taskCount = 12
	keyCount  = 16 // per copy
	// sendInterval is how often each copy sends one message of each type, whether or not the previous ones are stalled.
	sendInterval = 100 * time.Millisecond
	// handlerTime makes a kill interrupt about two handlers of each type.
	handlerTime = 200 * time.Millisecond
)

type serviceConfig struct {
	Server embedded.Config
	IsFast bool
}

type (
	work    struct{ ID string }
	keyed   struct{ ID string }
	fact    struct{ ID string }
	request struct{ ID string }
)

func (work) Kind() string      { return "work" }
func (keyed) Kind() string     { return "keyed" }
func (fact) Kind() string      { return "fact" }
func (request) Kind() string   { return "request" }
func (request) Returns(string) {}

var roleService = bench.AddRole("failover-service", runService)

// service is one copy of the program.
type service struct {
	node *cluster.Node
	mu   sync.Mutex
	out  *json.Encoder
}

// runService is the main function of a copy. It runs until it is killed.
func runService(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var cfg serviceConfig
	if err := in.Decode(&cfg); err != nil {
		return err
	}
	if cfg.IsFast {
		if err := failover.SetElectionTimeout(failover.RecommendedElectionTimeout); err != nil {
			return err
		}
	}
	srv, err := embedded.Start(ctx, cfg.Server)
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "bench", Node: cfg.Server.Name})
	if err != nil {
		return err
	}
	defer node.Close()
	s := &service{node: node, out: out}
	s.registerHandlers()
	if err := s.registerCampaigns(); err != nil {
		return err
	}
	if err := node.Join(ctx); err != nil {
		return err
	}
	go s.watchMembers(ctx)
	go s.generateLoad(ctx)
	return in.Decode(&cfg) // The input is closed if the parent exits.
}

func (s *service) report(e event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.out.Encode(e) // If the event is lost, the parent times out.
}

func (s *service) reportNow(step step, feature, id string) {
	s.report(event{Step: step, Item: item{feature, id}, At: time.Now()})
}

func (s *service) registerHandlers() {
	handle := func(ctx context.Context, feature, id string) error {
		started := time.Now()
		if !natsio.Sleep(ctx, handlerTime) {
			return ctx.Err()
		}
		s.report(event{Step: served, Item: item{feature, id}, At: started})
		return nil
	}
	cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[work]) error { return handle(ctx, queues, m.Body.ID) })
	cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[keyed]) error { return handle(ctx, keys, m.Body.ID) })
	cluster.Subscribe(s.node, "bench", func(ctx context.Context, m *cluster.Msg[fact]) error { return handle(ctx, events, m.Body.ID) })
	cluster.HandleCall(s.node, func(ctx context.Context, m *cluster.Msg[request]) (string, error) {
		natsio.Sleep(ctx, handlerTime)
		return m.Body.ID, ctx.Err()
	})
}

func (s *service) registerCampaigns() error {
	hold := func(ctx context.Context, feature, id string) error {
		s.reportNow(acquired, feature, id)
		<-ctx.Done()
		s.reportNow(released, feature, id)
		return nil
	}
	cluster.Lead(s.node, "leader", func(ctx context.Context, _ cluster.Term) error { return hold(ctx, leaders, "") })
	names := make([]string, taskCount)
	for i := range names {
		names[i] = strconv.Itoa(i)
	}
	return cluster.Spread(s.node, "tasks", func(ctx context.Context, key string, _ cluster.Term) error {
		return hold(ctx, tasks, key)
	}).Set(names)
}

func (s *service) watchMembers(ctx context.Context) {
	reported := 0
	for range s.node.Watch(ctx) {
		if n := len(s.node.Members()); n != reported {
			reported = n
			s.report(event{Step: counted, Members: n, At: time.Now()})
		}
	}
}

func (s *service) generateLoad(ctx context.Context) {
	n := 0
	for now := range time.Tick(sendInterval) {
		n++
		id := fmt.Sprint(s.node.ID(), "-", now.UnixNano())
		key := fmt.Sprint(s.node.ID(), "-", n%keyCount)
		go s.store(ctx, queues, id, func() error { return s.node.Send(ctx, cluster.Any(), work{id}) })
		go s.store(ctx, keys, id, func() error { return s.node.Send(ctx, cluster.Key(key), keyed{id}) })
		go s.store(ctx, events, id, func() error { return s.node.Publish(ctx, fact{id}) })
		go s.retry(ctx, calls, id, func() error {
			_, err := cluster.Call(ctx, s.node, cluster.Any(), request{id})
			return err
		})
	}
}

// store sends a durable message, which some copy must then handle even if this one is killed.
func (s *service) store(ctx context.Context, feature, id string, send func() error) {
	s.reportNow(begun, feature, id)
	s.retry(ctx, sends, feature+id, send)
	s.reportNow(stored, feature, id)
}

// retry repeats an operation until it succeeds, so that an error counts as a delay.
func (s *service) retry(ctx context.Context, feature, id string, attempt func() error) {
	s.reportNow(begun, feature, id)
	for attempt() != nil {
		if !natsio.Sleep(ctx, sendInterval) {
			return
		}
	}
	s.reportNow(served, feature, id)
}
