package ownership

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	clusterName = "bench"
	// leadName is the name of the leader election.
	leadName = "bench"
	// spreadName is the name of the spread.
	spreadName = "scrape"
	// tallyEvery is how often a node reports the number of tasks that it has handled.
	tallyEvery = 10 * time.Millisecond
)

// step is a message for which the node reports when the handler starts and returns.
type step struct {
	ID   int
	Work time.Duration // how long the handler takes
}

func (step) Kind() string { return "step" }

// task is a message that the node only counts.
type task struct{ Work time.Duration }

func (task) Kind() string { return "task" }

// nodeConfig configures a node in a process of its own.
type nodeConfig struct {
	URL, ID string
	// Leads makes the node campaign for leadName instead of handling steps and tasks.
	Leads bool
	// Tasks makes the node take part in a spread with this many keys instead.
	Tasks int
}

// The events that a node reports.
const (
	hasJoined = "joined"
	leads     = "leads"   // Its leader function has started.
	begins    = "begins"  // The handler of step ID, or the task ID of the spread, has started.
	ends      = "ends"    // That function is returning.
	handled   = "handled" // It has handled N tasks.
	leaves    = "leaves"  // It is calling Leave.
	hasLeft   = "left"    // Leave has returned.
	hasSent   = "sent"    // It has sent N messages to NATS. The parent asks for this event with the same word.
	killed    = "killed"  // The parent reports this event on the node's behalf.
)

// event is a report from a node. All processes run on one machine, so their times are comparable.
type event struct {
	Is     string
	At     time.Time
	ID     int           `json:",omitzero"`
	Sent   time.Time     `json:",omitzero"` // when the step was stored
	N      int64         `json:",omitzero"`
	CPU    time.Duration `json:",omitzero"` // CPU time of the process so far
	Server string        `json:",omitzero"` // the NATS server of the node
	node   string        // the node that reported the event
}

var roleNode = bench.AddRole("ownership-node", runNode)

// runNode is the main function of a node process. Any command other than hasSent makes it leave the cluster.
func runNode(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var cfg nodeConfig
	if err := in.Decode(&cfg); err != nil {
		return err
	}
	var mu sync.Mutex
	tell := func(e event) {
		mu.Lock()
		defer mu.Unlock()
		_ = out.Encode(e) // If the event is lost, the parent times out.
	}
	nc, err := cluster.Dial(ctx, cfg.URL)
	if err != nil {
		return err
	}
	defer nc.Close()
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: cfg.ID})
	if err != nil {
		return err
	}
	defer n.Close()
	switch {
	case cfg.Tasks > 0:
		if err := spreadTasks(n, cfg.Tasks, tell); err != nil {
			return err
		}
	case cfg.Leads:
		cluster.Lead(n, leadName, func(ctx context.Context, _ cluster.Term) error {
			tell(event{Is: leads, At: time.Now()})
			<-ctx.Done()
			return nil
		})
	default:
		handleAll(n, tell)
	}
	if err := n.Join(ctx); err != nil {
		return fmt.Errorf("%s: %w", cfg.ID, err)
	}
	tell(event{Is: hasJoined, At: time.Now()})
	for {
		var order string
		if err := in.Decode(&order); err != nil {
			return err
		}
		if order != hasSent {
			break
		}
		tell(event{Is: hasSent, At: time.Now(), N: int64(nc.Stats().OutMsgs), Server: nc.ConnectedServerName()})
	}
	tell(event{Is: leaves, At: time.Now()})
	if err := n.Leave(ctx); err != nil {
		return err
	}
	tell(event{Is: hasLeft, At: time.Now()})
	return nil
}

// handleAll registers the handlers of steps and tasks.
func handleAll(n *cluster.Node, tell func(event)) {
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[step]) error {
		tell(event{Is: begins, At: time.Now(), ID: m.Body.ID, Sent: m.Sent})
		<-time.After(m.Body.Work)
		tell(event{Is: ends, At: time.Now(), ID: m.Body.ID})
		return nil
	})
	var tasks atomic.Int64
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[task]) error {
		<-time.After(m.Body.Work)
		tasks.Add(1)
		return nil
	})
	go func() { // It runs until the process exits.
		told := int64(0)
		for range time.Tick(tallyEvery) {
			if now := tasks.Load(); now != told {
				told = now
				tell(event{Is: handled, At: time.Now(), N: now, CPU: bench.ProcessorTime()})
			}
		}
	}()
}

func nameTask(id int) string { return fmt.Sprintf("host-%d:9100", id) }

// spreadTasks registers a spread whose tasks only report when they start and return.
func spreadTasks(n *cluster.Node, tasks int, tell func(event)) error {
	keys, ids := make([]string, tasks), map[string]int{}
	for id := range keys {
		keys[id] = nameTask(id)
		ids[keys[id]] = id
	}
	return cluster.Spread(n, spreadName, func(ctx context.Context, key string, _ cluster.Term) error {
		tell(event{Is: begins, At: time.Now(), ID: ids[key]})
		<-ctx.Done()
		tell(event{Is: ends, At: time.Now(), ID: ids[key]})
		return nil
	}).Set(keys)
}
