package jobs_test

import (
	"context"
	"errors"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
)

// These types are the messages and results of the tests.
type (
	encode  struct{ URL string }
	video   struct{ Seconds int }
	pay     struct{ Order, Cents int }
	receipt struct{ Number int }
)

func (encode) Kind() string { return "encode" }
func (pay) Kind() string    { return "pay" }

// demo starts a single-node cluster on an embedded server.
func demo(ctx context.Context, register func(*cluster.Node)) (n *cluster.Node, end func()) {
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		panic(err)
	}
	n, err = cluster.New(srv.Conn(), cluster.Config{Cluster: "demo", Node: "n1"})
	if err != nil {
		panic(err)
	}
	register(n)
	if err := n.Join(ctx); err != nil {
		panic(err)
	}
	return n, func() {
		if err := errors.Join(n.Close(), srv.Close()); err != nil {
			panic(err)
		}
	}
}

type reindex struct{ Version int }

func (reindex) Kind() string { return "reindex" }

// handleEncoding registers a handler that fails for a missing URL.
func handleEncoding(n *cluster.Node) {
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[encode]) (video, error) {
		if m.Body.URL == "" {
			return video{}, cluster.Permanent(errors.New("no URL"))
		}
		return video{Seconds: len(m.Body.URL)}, nil
	})
}

type newsletter struct{ Text string }

func (newsletter) Kind() string { return "newsletter" }
func (newsletter) KeepInput()   {}
