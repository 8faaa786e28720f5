//go:build long

package limits_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

type (
	item      struct{ Name, Padding string }
	pooled    struct{ item }
	limited   struct{ item }
	announced struct{ item }
	order     struct{}
)

func (item) Kind() string      { return "task" }
func (pooled) Kind() string    { return "pooled" }
func (limited) Kind() string   { return "limited" }
func (announced) Kind() string { return "paid" }
func (order) Kind() string     { return "order" }

func (t item) name() string { return t.Name }

type named interface {
	cluster.Message
	name() string
}

var stores = []string{"accounts", "carts", "stock"}

// shop is a node that uses every stream and every kind of consumer.
type shop struct {
	*cluster.Node
	log     natstest.Transcript
	handled chan string
}

func joinShop(t *testing.T, url string, login nats.Option) (*shop, error) {
	nc, err := cluster.Dial(t.Context(), url, login)
	if err != nil {
		return nil, err
	}
	s := &shop{handled: make(chan string, 10_000)}
	s.Node = must(cluster.New(nc, cluster.Config{Cluster: "shop", Node: "a", Log: slog.New(slog.NewTextHandler(&s.log, nil))}))
	t.Cleanup(func() {
		_ = s.Close()
		nc.Close()
		if t.Failed() {
			t.Log(&s.log)
		}
	})
	cluster.Handle(s.Node, newHandler[item](s))
	cluster.Handle(s.Node, newHandler[pooled](s), cluster.SharedLimit("database", 8))
	cluster.Handle(s.Node, newHandler[limited](s), cluster.PerLane(nil))
	cluster.Subscribe(s.Node, "billing", newHandler[announced](s))
	jobs.Handle(s.Node, func(ctx context.Context, _ *cluster.Msg[order]) (bool, error) {
		return true, jobs.Sleep(ctx, "pause", time.Second)
	})
	return s, s.Join(t.Context())
}

func newHandler[T named](s *shop) func(context.Context, *cluster.Msg[T]) error {
	return func(_ context.Context, m *cluster.Msg[T]) error {
		if m.Body.name() == "retried" && m.Attempt == 1 {
			return cluster.RetryAfter(time.Second, errors.New("busy"))
		}
		s.handled <- m.Body.name()
		return nil
	}
}

// useEveryFeature returns when all that it has sent is handled.
func (s *shop) useEveryFeature(ctx context.Context) error {
	missing := map[string]bool{}
	expect := func(name ...any) item {
		missing[fmt.Sprint(name...)] = true
		return item{Name: fmt.Sprint(name...), Padding: strings.Repeat("x", 4<<10)}
	}
	var backlog, shared, keyed []cluster.Message
	for i := range 300 {
		backlog = append(backlog, expect("backlog", i))
	}
	for i := range 20 {
		shared = append(shared, pooled{expect("pooled", i)})
		keyed = append(keyed, expect("keyed", i))
	}
	errs := []error{
		jobs.Start(ctx, s.Node, "order", cluster.Any(), order{}),
		s.Send(ctx, cluster.Any(), expect("retried")),
		s.Send(ctx, cluster.Any(), expect("delayed"), cluster.After(time.Second)),
		s.Send(ctx, cluster.To("a"), expect("mail")),
		s.Send(ctx, cluster.All(), expect("broadcast")),
		s.Send(ctx, cluster.Lane("tenant"), limited{expect("lane")}),
		s.Send(ctx, cluster.Topic("news"), item{}),
		s.Publish(ctx, announced{expect("event")}),
		s.SendBatch(ctx, cluster.Any(), backlog),
		s.SendBatch(ctx, cluster.Any(), shared),
		s.SendBatch(ctx, cluster.Key("k"), keyed),
		s.Lock(ctx, "door", func(context.Context, cluster.Term) error { return nil }),
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for len(missing) > 0 {
		select {
		case name := <-s.handled:
			delete(missing, name)
		case <-ctx.Done():
			return fmt.Errorf("%d messages were not handled: %.200s", len(missing), fmt.Sprint(missing))
		}
	}
	if _, err := jobs.Result[bool](ctx, s.Node, "order"); err != nil {
		return err
	}
	for _, name := range stores {
		if _, err := state.Open[int](ctx, s.Node, name); err != nil {
			return err
		}
	}
	return s.Check(ctx)
}
