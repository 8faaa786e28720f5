// Longterm uses the public API of the previous release to do what takes a service months: it fills its stores, and gives
// more people access to its dashboard. Its argument is the URL of NATS. It reads commands from standard input, and answers
// each with "done" and a result.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/presence"
	"github.com/catga/catga-go/state"
)

type body struct{ Text string }

type (
	finished body // a job that has a handler
	waiting  body // a job or a message that has none
	poison   body
)

func (finished) Kind() string { return "finished" }
func (waiting) Kind() string  { return "waiting" }
func (poison) Kind() string   { return "poison" }

type service struct {
	node     *cluster.Node
	values   *state.Store[string]
	sessions *presence.Directory[string]
}

func main() {
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string) error {
	nc, err := nats.Connect(url)
	if err != nil {
		return err
	}
	defer nc.Close()

	s, err := join(ctx, nc)
	if err != nil {
		return err
	}
	defer s.node.Close()

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		name, argument, _ := strings.Cut(lines.Text(), " ")
		result, err := s.runCommand(ctx, name, argument)
		if err != nil {
			return fmt.Errorf("%s: %w", lines.Text(), err)
		}
		fmt.Println("done", result)
	}
	return nil
}

func join(ctx context.Context, nc *nats.Conn) (*service, error) {
	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "shop-0", Sends: []cluster.Message{waiting{}}})
	if err != nil {
		return nil, err
	}
	values, err := state.Open[string](ctx, node, "values")
	if err != nil {
		return nil, err
	}

	jobs.Handle(node, func(context.Context, *cluster.Msg[finished]) (string, error) { return secret("job-result"), nil })
	cluster.Handle(node, func(context.Context, *cluster.Msg[poison]) error {
		return cluster.Permanent(errors.New(secret("error")))
	})
	sessions := presence.New[string](node, "sessions")

	return &service{node: node, values: values, sessions: sessions}, node.Join(ctx)
}

func (s *service) runCommand(ctx context.Context, name, argument string) (result any, err error) {
	switch name {
	case "repeat":
		return repetitions, s.repeat(ctx, argument)
	case "fill":
		return s.fill(ctx, argument)
	case "expose":
		return s.expose(ctx)
	}
	return nil, errors.New("unknown command")
}
