package recovery

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/presence"
)

const (
	clusterName = "bench"

	// A busy cluster has that many kinds and tasks, and each of its nodes sends a message per loadInterval.
	busyKinds    = 10
	busyTasks    = 120
	loadInterval = time.Second
)

var roleNodes = bench.AddRole("recovery-nodes", runNodes)

// processConfig describes one node with an embedded server, or several clients of the servers at URL.
type processConfig struct {
	Nodes  int
	URL    string
	Server embedded.Config
	Mail   cluster.MailPolicy
	IsBusy bool
}

// counters is the reply of a process to any request.
type counters struct {
	Holders  int64
	Terms    int64 // begun so far
	Tasks    int64
	Entries  int      // in all copies of the presence directory
	Messages uint64   // sent by clients so far
	Probes   []string // handled since the previous request
}

// work is the message that every node handles. Probe is empty if it is part of the load.
type work struct {
	Probe       string
	IsBroadcast bool
}

func (work) Kind() string { return "work" }

type job work

func (job) Kind() string { return "job" }

// service is the state of a process.
type service struct {
	processConfig
	nodes                 []*cluster.Node
	directories           []*presence.Directory[bool]
	holders, terms, tasks atomic.Int64

	mu     sync.Mutex
	probes []string
}

// runNodes is the main function of a process. Each of its nodes has a handler, and holds a lock of its own.
func runNodes(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var s service
	if err := in.Decode(&s.processConfig); err != nil {
		return err
	}
	s.Server.Log = slog.New(slog.DiscardHandler)

	for range s.Nodes {
		node, err := s.joinNode(ctx)
		if err != nil {
			return err
		}
		s.nodes = append(s.nodes, node)
		if s.IsBusy {
			go sendLoad(ctx, node)
		}
	}

	for {
		if err := in.Decode(new(struct{})); err != nil {
			return err
		}
		if err := out.Encode(s.readCounters()); err != nil {
			return err
		}
	}
}

func (s *service) readCounters() counters {
	c := counters{Holders: s.holders.Load(), Terms: s.terms.Load(), Tasks: s.tasks.Load()}
	if s.URL != "" {
		for _, node := range s.nodes {
			c.Messages += node.Conn().Stats().OutMsgs
		}
	}
	for _, d := range s.directories {
		c.Entries += len(d.Lookup("node"))
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	c.Probes = s.probes
	s.probes = nil
	return c
}

func (s *service) recordProbe(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if name != "" {
		s.probes = append(s.probes, name)
	}
}

// joinNode starts a node that runs until the process is killed.
func (s *service) joinNode(ctx context.Context) (*cluster.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	srv, err := embedded.DialOrStart(ctx, s.URL, s.Server)
	if err != nil {
		return nil, err
	}
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: clusterName, Node: s.Server.Name, Mail: s.Mail, Log: s.Server.Log})
	if err != nil {
		return nil, err
	}

	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[work]) error {
		if m.Body.IsBroadcast {
			m.Body.Probe += node.ID()
		}
		s.recordProbe(m.Body.Probe)
		return nil
	})
	cluster.Lead(node, node.ID(), func(ctx context.Context, _ cluster.Term) error {
		s.terms.Add(1)
		return countUntilDone(ctx, &s.holders)
	})

	if s.IsBusy {
		return node, s.joinBusyNode(ctx, node)
	}
	return node, node.Join(ctx)
}

func (s *service) joinBusyNode(ctx context.Context, node *cluster.Node) error {
	jobs.Handle(node, func(_ context.Context, m *cluster.Msg[job]) (bool, error) {
		s.recordProbe(m.Body.Probe)
		return true, nil
	})
	for i := 2; i < busyKinds; i++ {
		node.HandleRaw(fmt.Sprint("kind", i), func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			s.recordProbe(string(m.Body.Data))
			return cluster.Raw{}, nil
		})
	}

	keys := make([]string, busyTasks)
	for i := range keys {
		keys[i] = fmt.Sprint("task", i)
	}
	tasks := cluster.Spread(node, "tasks", func(ctx context.Context, _ string, _ cluster.Term) error {
		return countUntilDone(ctx, &s.tasks)
	})
	if err := tasks.Set(keys); err != nil {
		return err
	}

	directory := presence.New[bool](node, "nodes")
	s.directories = append(s.directories, directory)
	if err := node.Join(ctx); err != nil {
		return err
	}
	_, err := directory.Add("node", true)
	return err
}

func countUntilDone(ctx context.Context, running *atomic.Int64) error {
	running.Add(1)
	defer running.Add(-1)
	<-ctx.Done()
	return nil
}

// sendLoad does not wait for a send, so the pending ones pile up in an outage, as the requests of a service do.
func sendLoad(ctx context.Context, node *cluster.Node) {
	for i := 0; natsio.Sleep(ctx, loadInterval); i++ {
		go func() {
			ctx, cancel := context.WithTimeout(ctx, sendTimeout)
			defer cancel()
			_ = sendBusyMessage(ctx, node, i, "") // Sends fail during the stall.
		}()
	}
}

// sendBusyMessage sends a keyed message, starts a job and sends to a work queue in turn.
func sendBusyMessage(ctx context.Context, node *cluster.Node, i int, probe string) error {
	switch i % 3 {
	case 0:
		return node.Send(ctx, cluster.Key(fmt.Sprint("key", i)), work{Probe: probe})
	case 1:
		return jobs.Start(ctx, node, fmt.Sprint(node.ID(), "-", i, probe), cluster.Any(), job{Probe: probe})
	}
	kind := fmt.Sprint("kind", 2+i%(busyKinds-2))
	return node.Send(ctx, cluster.Any(), cluster.Raw{Name: kind, Data: []byte(probe)})
}
