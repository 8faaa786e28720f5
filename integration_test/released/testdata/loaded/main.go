// Loaded is a copy of a service with an embedded server. It submits work of every durable kind until its standard input
// ends, and then leaves gracefully. It appends "accepted ID" and "done ID" to a ledger, and prints events as JSON lines.
// The command "stop" ends the load, and "list" records the values of the stores as done.
//
//	loaded SPEC
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// spec is the argument of the program, as JSON.
type spec struct {
	ID, Dir, Addr, Route string
	Peers                []string
	MaxStore             int64
	Restricted           bool // The node has only the permissions that its version generates.
	Stores               []string
	Ledger               string
}

type (
	task     struct{ ID string }
	happened struct{ ID string }
	workflow struct{ ID string }
)

func (task) Kind() string     { return "task" }
func (happened) Kind() string { return "happened" }
func (workflow) Kind() string { return "workflow" }

type service struct {
	spec   spec
	node   *cluster.Node
	stores []*state.Store[string]
	ledger *os.File
}

func main() {
	var s service
	if err := json.Unmarshal([]byte(os.Args[1]), &s.spec); err != nil {
		log.Fatal(err)
	}
	log.SetPrefix(s.spec.ID + " ")
	if err := s.run(); err != nil {
		log.Fatal(err)
	}
}

func (s *service) run() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()

	if s.ledger, err = os.OpenFile(s.spec.Ledger, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
		return err
	}
	defer s.ledger.Close()

	srv, err := s.startServer(ctx)
	if err != nil {
		return err
	}
	defer srv.Close()
	nc := srv.Conn()
	if s.spec.Restricted {
		if nc, err = cluster.Dial(ctx, s.spec.Addr, nats.UserInfo("node", "secret")); err != nil {
			return err
		}
		defer nc.Close()
	}

	if err := s.join(ctx, nc); err != nil {
		return err
	}
	stopLoad := s.startLoad(ctx)
	fmt.Println(`{"What":"joined"}`)

	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		stopLoad()
		if in.Text() == "list" {
			if err := s.listValues(ctx); err != nil {
				return err
			}
		}
		fmt.Println(`{"What":"did"}`)
	}
	stopLoad()
	return s.node.Leave(ctx)
}

func (s *service) startServer(ctx context.Context) (*embedded.Server, error) {
	cfg := embedded.Config{
		Name: s.spec.ID, Dir: s.spec.Dir, Addr: s.spec.Addr, MaxStore: s.spec.MaxStore,
		Cluster: embedded.Cluster{Name: "loaded", Addr: s.spec.Route, Peers: s.spec.Peers, Secret: "a-cluster-secret"},
		Users:   []embedded.User{{Name: "operator", Password: "secret"}},
	}
	if s.spec.Restricted {
		grants, err := cluster.Permissions(cluster.Config{Cluster: "shop"}, "seats", "carts")
		if err != nil {
			return nil, err
		}
		cfg.Users = append(cfg.Users, embedded.User{
			Name: "node", Password: "secret", Publish: grants.Publish, Subscribe: grants.Subscribe, Responses: grants.Responses,
		})
	}
	return embedded.Start(ctx, cfg)
}

func (s *service) join(ctx context.Context, nc *nats.Conn) (err error) {
	if s.node, err = cluster.New(nc, cluster.Config{Cluster: "shop", Node: s.spec.ID}); err != nil {
		return err
	}
	cluster.Handle(s.node, func(_ context.Context, m *cluster.Msg[task]) error { return s.record("done", m.Body.ID) })
	cluster.Subscribe(s.node, "audit", func(_ context.Context, m *cluster.Msg[happened]) error { return s.record("done", m.Body.ID) })
	jobs.Handle(s.node, func(ctx context.Context, m *cluster.Msg[workflow]) (string, error) {
		id, err := jobs.Step(ctx, "first", func(context.Context) (string, error) { return m.Body.ID, nil })
		if err != nil {
			return "", err
		}
		if err := jobs.Sleep(ctx, "pause", 3*time.Second); err != nil {
			return "", err
		}
		return id, s.record("done", id)
	})
	if err := s.node.Join(ctx); err != nil {
		return err
	}

	for _, name := range s.spec.Stores {
		store, err := state.Open[string](ctx, s.node, name)
		if err != nil {
			return err
		}
		s.stores = append(s.stores, store)
	}
	return nil
}

func (s *service) record(what, id string) error {
	_, err := fmt.Fprintln(s.ledger, what, id)
	return err
}

// An operation submits the work with an ID.
type operation func(ctx context.Context, id string) error

func (s *service) listOperations() map[string]operation {
	n := s.node
	operations := map[string]operation{
		"queue": func(ctx context.Context, id string) error {
			return n.Send(ctx, cluster.Any(), task{id}, cluster.Unique(id))
		},
		"key": func(ctx context.Context, id string) error { return n.Send(ctx, cluster.Key(s.spec.ID), task{id}) },
		"mail": func(ctx context.Context, id string) error {
			return n.Send(ctx, cluster.To("n1"), task{id}, cluster.AllowOffline())
		},
		"event": func(ctx context.Context, id string) error { return n.Publish(ctx, happened{id}) },
		"delay": func(ctx context.Context, id string) error {
			return n.Send(ctx, cluster.Any(), task{id}, cluster.After(3*time.Second), cluster.ID(id))
		},
		"job": func(ctx context.Context, id string) error { return jobs.Start(ctx, n, id, cluster.Any(), workflow{id}) },
	}
	for i, store := range s.stores {
		name := s.spec.Stores[i]
		operations["value-"+name] = func(ctx context.Context, id string) error { return storeValue(ctx, store, id) }
		operations["outbox-"+name] = func(ctx context.Context, id string) error {
			packed, err := n.Pack(ctx, cluster.Any(), task{id}, cluster.After(time.Second), cluster.ID(id))
			if err != nil {
				return err
			}
			return storeValue(ctx, store, id, state.Send(packed...))
		}
	}
	return operations
}

func storeValue(ctx context.Context, store *state.Store[string], id string, opts ...state.Option) error {
	_, err := store.Update(ctx, id, func(value *string) error {
		*value = id
		return nil
	}, append(opts, state.TTL(time.Hour))...)
	return err
}

// startLoad runs each operation ten times a second. stop waits for the calls in flight, and can be called again.
func (s *service) startLoad(ctx context.Context) (stop func()) {
	running, cancel := context.WithCancel(ctx)
	var callers sync.WaitGroup
	for name, submit := range s.listOperations() {
		callers.Go(func() {
			for running.Err() == nil {
				id := fmt.Sprint(name, ".", s.spec.ID, ".", time.Now().UnixNano())
				if err := submit(ctx, id); err != nil {
					_ = s.record("failed", fmt.Sprintf("%s %q", id, err))
				} else if err := s.record("accepted", id); err != nil {
					log.Fatal(err)
				}
				time.Sleep(100 * time.Millisecond) // This sets the rate.
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

func (s *service) listValues(ctx context.Context) error {
	for _, store := range s.stores {
		values, err := store.WithPrefix(ctx, "value-")
		if err != nil {
			return err
		}
		for key, value := range values {
			if value == key {
				if err := s.record("done", key); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
