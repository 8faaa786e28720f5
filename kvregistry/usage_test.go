package kvregistry_test

import (
	"context"
	"log"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
)

// member joins the cluster "shop" over its own connection, as a separate process would.
func member(ctx context.Context, server *embedded.Server, cfg kvregistry.Config) (*kvregistry.Registry, *nats.Conn) {
	nc, err := server.Dial(ctx)
	if err != nil {
		log.Fatal(err)
	}
	cfg.Cluster = "shop"
	reg, err := kvregistry.New(nc, cfg)
	if err != nil {
		log.Fatal(err)
	}
	if err := reg.Join(ctx); err != nil {
		log.Fatal(err)
	}
	return reg, nc
}

func start(ctx context.Context) *embedded.Server {
	server, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		log.Fatal(err)
	}
	return server
}

func TestDrainShowsInTheStatus(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	ctx := t.Context()
	server := start(ctx)
	defer server.Close()

	a, _ := member(ctx, server, kvregistry.Config{Node: "a"})
	defer a.Close()
	if err := a.Drain(ctx); err != nil {
		t.Fatal(err)
	}
	st := a.Status()
	got.Println(st.Ready, st.State, st.Stale, st.Evicted)
	got.Want(t, "true leaving false false")
}
